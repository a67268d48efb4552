package cmdline

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/textfile"
)

// AddConfigFlag adds --config, which names a daemon's configuration file.
func AddConfigFlag(fs *pflag.FlagSet) {
	fs.String(ConfigFlag, "", "YAML `file` that sets flags by name, for example \"name: n1\"")
}

const ConfigFlag = "config"

// LoadSettings sets the flags that the command line did not set. It reads the
// environment, where --data-dir is WEIR_DATA_DIR, and then the --config file, whose keys
// are the flags' names. An unknown key is an error. Call it after the flags are parsed.
func LoadSettings(fs *pflag.FlagSet, environ []string) error {
	CheckValues(fs, os.Stderr) // for flags that did not come through cli.Main
	if err := loadEnvironment(fs, environ); err != nil {
		return err
	}
	file := fs.Lookup(ConfigFlag).Value.String()
	if file == "" {
		return nil
	}
	return loadFile(fs, file)
}

// SalvageSetting sets one flag from its own line in the configuration file, after LoadSettings has failed.
// It ignores errors, since the caller has one to report already.
func SalvageSetting(fs *pflag.FlagSet, key string) {
	data, _ := osfile.ReadSmall(fs.Lookup(ConfigFlag).Value.String())
	for line := range strings.Lines(textfile.String(data)) {
		pairs, _ := ReadPairs(line)
		if len(pairs) == 2 && pairs[0].Value == key {
			_ = setFromFile(fs, key, pairs[1])
		}
	}
}

const envPrefix = "WEIR_"

// loadEnvironment sets each flag that is not set yet from its WEIR_ variable. The value "null" leaves a flag
// unset, and "[]" stands for an empty value of a repeatable flag. It returns the errors of all variables.
func loadEnvironment(fs *pflag.FlagSet, environ []string) (err error) {
	values := map[string]string{}
	for _, line := range environ {
		if name, value, ok := strings.Cut(line, "="); ok && strings.HasPrefix(name, envPrefix) {
			values[name] = value
		}
	}
	var errs []error
	fs.VisitAll(func(f *pflag.Flag) {
		name := envPrefix + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_"))
		if value, ok := values[name]; ok && !f.Changed && value != "null" {
			if value == "[]" && IsRepeatable(f.Value) {
				value = ""
			}
			if err := setFlag(fs, f, value); err != nil {
				errs = append(errs, fmt.Errorf("environment variable %s: %w", name, err))
			}
		}
	})
	return errors.Join(errs...)
}

// setFlag sets a flag from a variable or a file. The empty string is a value for text, an empty
// list for lists, and "not set" for the other types.
func setFlag(fs *pflag.FlagSet, f *pflag.Flag, text string) error {
	if text != "" || f.Value.Type() == "string" {
		return fs.Set(f.Name, text)
	}
	return clearList(f)
}

// clearList empties a list flag, including its default, and ignores flags of other types. The list
// is not nil afterwards, because for some flags nil means "not set" and allows everything.
func clearList(f *pflag.Flag) error {
	f.Changed = f.Changed || IsRepeatable(f.Value)
	if list, ok := UnwrapValue(f.Value).(pflag.SliceValue); ok {
		return list.Replace([]string{})
	}
	return nil
}

// flagNames lists the flags, for messages.
func flagNames(fs *pflag.FlagSet) string {
	var names []string
	fs.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// loadFile sets the flags that are not set yet from a YAML file. It reports all errors at
// once.
func loadFile(fs *pflag.FlagSet, file string) error {
	data, err := osfile.ReadSmall(file)
	if err != nil {
		return fmt.Errorf("read configuration: %w", err)
	}
	pairs, err := ReadPairs(textfile.String(data))
	if err != nil {
		return fmt.Errorf("read configuration %s: %w", file, err)
	}
	return SetFromPairs(fs, file, pairs)
}

// SetFromPairs sets the flags that are not set yet from the keys and values that ReadPairs has found in file.
func SetFromPairs(fs *pflag.FlagSet, file string, pairs []*yaml.Node) error {
	const maxErrors = 20
	var errs []error
	seen := map[string]int{} // the line on which each key first appeared
	for pair := range slices.Chunk(pairs, 2) {
		key, value := pair[0], pair[1]
		if len(errs) == maxErrors {
			return errors.Join(append(errs, fmt.Errorf("%s:%d: stopped reading after %d errors", file, key.Line, maxErrors))...)
		}
		if first, twice := seen[key.Value]; twice {
			errs = append(errs, fmt.Errorf("%s:%d: %q is set twice, first in line %d", file, key.Line, key.Value, first))
			continue
		}
		seen[key.Value] = key.Line
		if err := setFromFile(fs, key.Value, value); err != nil {
			errs = append(errs, fmt.Errorf("%s:%d: %w", file, key.Line, err))
		}
	}
	return errors.Join(errs...)
}

// ReadPairs returns the top-level keys and values of all documents in a YAML text, as one list:
// key, value, key, value.
func ReadPairs(text string) (pairs []*yaml.Node, err error) {
	documents := yaml.NewDecoder(strings.NewReader(text))
	for {
		var document yaml.Node
		if err := documents.Decode(&document); errors.Is(err, io.EOF) {
			return pairs, nil
		} else if err != nil {
			return nil, explainAsterisk(explainBackslash(err, text), text)
		}
		for _, top := range document.Content {
			if top.Kind != yaml.MappingNode && !IsNull(top) {
				return nil, fmt.Errorf("line %d: want lines like \"flag: value\"", top.Line)
			}
			pairs = append(pairs, top.Content...)
		}
	}
}

// IsNull reports whether a YAML value is null, as it is after a key with nothing behind it.
func IsNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// hasContent reports whether an item of a list is neither null nor the empty string.
func hasContent(item *yaml.Node) bool {
	item = cmp.Or(item.Alias, item)
	return item.Kind != yaml.ScalarNode || (!IsNull(item) && item.Value != "")
}

// offWhenEmpty lists the flags for which an empty string turns off the default. YAML reads a key
// with nothing after it as null, but configuration files depend on it being the empty string for these flags.
var offWhenEmpty = []string{"http-listen", "metrics-listen", "buildkit-root"}

// setFromFile sets a flag from a key of the configuration file, unless the flag is set already. The value is a
// scalar or a list of scalars. An empty list clears the flag. A null is skipped, but an empty value still turns
// off a key in offWhenEmpty.
func setFromFile(fs *pflag.FlagSet, name string, value *yaml.Node) error {
	f := fs.Lookup(name)
	switch {
	case f == nil && fs.Lookup(strings.ReplaceAll(name, "_", "-")) != nil:
		return fmt.Errorf("unknown key %q: write %s", name, strings.ReplaceAll(name, "_", "-"))
	case f == nil:
		return fmt.Errorf("unknown key %q: use the name of a flag (%s)", name, flagNames(fs))
	case name == ConfigFlag && namesOtherFile(value, f.Value.String()):
		return fmt.Errorf("key %q: a configuration file cannot include another: join the two files", name)
	case f.Changed:
		return nil
	}
	items := []*yaml.Node{cmp.Or(value.Alias, value)}
	if items[0].Kind == yaml.SequenceNode {
		items = items[0].Content
		if len(items) == 0 || (IsRepeatable(f.Value) && !slices.ContainsFunc(items, hasContent)) {
			return clearList(f)
		}
	}
	for _, item := range items { // list flags append after the first value
		item = cmp.Or(item.Alias, item)
		if item.Kind != yaml.ScalarNode {
			return fmt.Errorf("key %q needs a value or a list of values; put a value in quotes if it contains \": \"", name)
		}
		turnsOff := item.Value == "" && slices.Contains(offWhenEmpty, name)
		isEmptyInList := item.Value == "" && len(items) > 1 && IsRepeatable(f.Value)
		if (IsNull(item) && !turnsOff) || isEmptyInList {
			continue
		}
		if err := checkQuotedPath(name, item); err != nil {
			return err
		}
		if err := setFlag(fs, f, item.Value); err != nil {
			return fmt.Errorf("key %q: %w", name, err)
		}
	}
	return nil
}

func namesOtherFile(value *yaml.Node, file string) bool {
	return !IsNull(value) && value.Value != "" && value.Value != file
}

// bareAsterisk matches a * that is a whole value, which YAML takes for the start of an alias.
var bareAsterisk = lazyregexp.New(`(?m)^[^#\n]*[:\[,-][ \t]*\*[ \t\r]*([],#]|$)`)

// explainAsterisk adds advice on quoting to a YAML parse error, if a bare * may have caused the error.
func explainAsterisk(err error, text string) error {
	if bareAsterisk.MatchString(text) {
		return fmt.Errorf("%w; write * in quotes, as '*'", err)
	}
	return err
}
