package submit

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/submit/treesync"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/textfile"
	"github.com/weirbuild/weir/scheduler/kinds"
)

// project holds the settings from a repository's project file, .weir.yaml. Each key of the file is the default
// for the flag of the same name. The file is untrusted, so it cannot name a cluster or read the user's files
// or variables, and nothing in its values is expanded.
type project struct {
	dir  string         // the file's directory, relative to the root of the working tree
	keys *pflag.FlagSet // one flag for each key that the file may have; setting one stores its value in options
	// options holds the values that the file's keys set. The download directory is relative to the
	// root of the working tree.
	options Options
}

// readProject reads the nearest project file, searching from the current directory up to the root
// of the working tree. Without a file it returns an empty project.
func readProject(t *treesync.WorkingTree, e *cmdenv.Env) (*project, error) {
	for dir := t.Current; ; dir = path.Dir(dir) {
		file := filepath.Join(t.Root, dir, treesync.ProjectFile)
		misnamed := strings.TrimSuffix(file, ".yaml") + ".yml"
		_, misnamedErr := os.Lstat(misnamed)
		switch info, err := os.Lstat(file); {
		case errors.Is(err, fs.ErrNotExist) && misnamedErr == nil:
			return nil, cmdenv.UsageError("weir does not read %s: rename it to %s", ui.DisplayName(misnamed), treesync.ProjectFile)
		case errors.Is(err, fs.ErrNotExist) && dir == ".":
			return &project{keys: cmdline.NewFlagSet()}, nil
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err == nil && !info.Mode().IsRegular():
			return nil, cmdenv.UsageError("%s is a link or a directory: weir reads it only if it is a file", ui.DisplayName(file))
		}
		p, err := parseProject(e, file, filepath.FromSlash(dir))
		if err != nil {
			lines := strings.Split(err.Error(), "\n")
			for i := range lines {
				lines[i] = ui.Clean(lines[i])
			}
			return nil, cmdenv.UsageError("%s", strings.Join(lines, "\n"))
		}
		return p, nil
	}
}

// parseProject parses a project file. dir is the file's directory, relative to the root of the
// working tree.
func parseProject(e *cmdenv.Env, file, dir string) (*project, error) {
	data, err := osfile.ReadSmall(file)
	if err != nil {
		return nil, err
	}
	pairs, err := cmdline.ReadPairs(textfile.String(data))
	if err != nil && (strings.Contains(string(data), "\n\t") || strings.Contains(err.Error(), "tab character")) {
		return nil, fmt.Errorf("%s: %w (indent with spaces, not tabs)", file, err)
	} else if err != nil {
		return nil, fmt.Errorf("%s: %w (a pattern that begins with *, !, [ or { needs quotes)", file, err)
	}
	for pair := range slices.Chunk(pairs, 2) {
		if tagged := findTag(pair[1]); tagged != nil {
			return nil, fmt.Errorf("%s:%d: put %q in quotes: in YAML, ! begins a tag", file, tagged.Line, tagged.Tag)
		}
		if pair[0].Value == "prepare" && cmp.Or(pair[1].Alias, pair[1]).Kind == yaml.SequenceNode {
			return nil, fmt.Errorf("%s:%d: prepare is one script, not a list: "+
				"join the commands with &&, or put them on lines below \"prepare: |\"", file, pair[0].Line)
		}
		if pair[0].Value == "env" {
			if err := flattenVariables(pair[1]); err != nil {
				return nil, fmt.Errorf("%s:%w", file, err)
			}
		}
	}
	p := &project{dir: filepath.ToSlash(dir)}
	p.keys = p.options.selectFlags(anyKey) // all keys, including those that apply only to commands
	cmdline.CheckValues(p.keys, e.Stderr)
	if err := cmdline.SetFromPairs(p.keys, file, pairs); err != nil {
		return nil, err
	}
	if err := p.checkKeysAndResolveDownload(dir); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return p, nil
}

// findTag returns the first node in n that has a custom YAML tag, or nil. YAML reads an unquoted
// value that starts with ! as a tag, and leaves the value empty.
func findTag(n *yaml.Node) *yaml.Node {
	if n.Style&yaml.TaggedStyle != 0 && !strings.HasPrefix(n.Tag, "!!") {
		return n
	}
	for _, child := range n.Content {
		if found := findTag(child); found != nil {
			return found
		}
	}
	return nil
}

// flattenVariables rewrites a YAML mapping of "NAME: VALUE" lines as a list of NAME=VALUE. Its
// error begins with the line number.
func flattenVariables(n *yaml.Node) error {
	if n.Kind != yaml.MappingNode {
		return nil
	}
	list := yaml.Node{Kind: yaml.SequenceNode}
	for pair := range slices.Chunk(n.Content, 2) {
		name, value := pair[0], cmp.Or(pair[1].Alias, pair[1])
		if value.Kind != yaml.ScalarNode || cmdline.IsNull(value) {
			return fmt.Errorf("%d: variable %q needs one value, which may be \"\"; the file cannot pass on your own variables",
				name.Line, name.Value)
		}
		list.Content = append(list.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: name.Value + "=" + value.Value})
	}
	*n = list
	return nil
}

// checkKeysAndResolveDownload checks the file's variables, labels and download directory. It makes the download directory
// relative to the root of the working tree. dir is the file's directory.
func (p *project) checkKeysAndResolveDownload(dir string) error {
	for _, variable := range listValues(p.keys, "env") {
		if !strings.Contains(variable, "=") {
			return fmt.Errorf("env %q: want NAME=VALUE; the file cannot pass on your own variables", variable)
		}
	}
	for _, label := range p.options.labels {
		if label != "" && !strings.Contains(label, "=") {
			return fmt.Errorf("label %q: want NAME=VALUE", label)
		}
	}
	download := p.options.files.Download.Dir
	if download == "" {
		return nil
	}
	inTree := filepath.Join(dir, filepath.FromSlash(download))
	err := treesync.CheckInTree(inTree)
	if filepath.IsAbs(download) || strings.ContainsAny(download[:1], `/\~`) {
		err = errors.New("it is not a relative path")
	}
	if err != nil {
		return fmt.Errorf("download %q: %w; name a directory in the working tree", download, err)
	}
	p.options.files.Download.Dir = inTree
	return nil
}

// listValues returns the values that a flag was given.
func listValues(f *pflag.FlagSet, name string) []string {
	if !f.Changed(name) {
		return nil
	}
	value := cmdline.UnwrapValue(f.Lookup(name).Value)
	if list, ok := value.(pflag.SliceValue); ok {
		return list.GetSlice()
	}
	return []string{value.String()}
}

// applyKeys copies the project file's values to the flags that the user did not give. Environment
// variables from both are merged by name.
func (p *project) applyKeys(f *pflag.FlagSet, kind *kinds.Options) (err error) {
	// keys only supplies the names of the keys to apply. The values always come from p.keys.
	keys := p.keys
	isIgnored := p.findIgnoredKeys(f, kind)
	if kind.RunsCommand() {
		err = p.addVariables(f)
	} else {
		keys = new(Options).selectFlags(jobKey) // only the keys that apply to every kind of job
	}
	keys.VisitAll(func(key *pflag.Flag) {
		if isIgnored[key.Name] || f.Lookup(key.Name) == nil || f.Changed(key.Name) {
			return
		}
		for _, value := range listValues(p.keys, key.Name) {
			if value != "" {
				err = errors.Join(err, f.Set(key.Name, value))
			}
		}
	})
	// An empty --image= overrides the file's image, and runs the command on the host. Mark the flag as not
	// given, because a given --image chooses a job in a container.
	if image := f.Lookup("image"); kind.RunsCommand() && image.Value.String() == "" {
		image.Changed = false
	}
	return err
}

// findIgnoredKeys returns the project file's keys that do not apply to the job on the command line.
func (p *project) findIgnoredKeys(f *pflag.FlagSet, kind *kinds.Options) map[string]bool {
	inFile := func(name string) string { return strings.Join(listValues(p.keys, name), "") }
	inEffect := func(name string) string {
		if f.Changed(name) {
			return strings.Join(listValues(f, name), "")
		}
		return inFile(name)
	}
	isOnHost := inEffect("image") == ""
	hasOwnServices := f.Changed("service")
	hasOtherImage := inFile("image") != "" && inEffect("image") != inFile("image")
	// hasOtherImage is also true for an empty --image=. So together with isOnHost, it means that the user has
	// switched the file's image off.
	//
	// The file's network is private, host or none. Only private suits every command: none needs an image, and
	// services need a private network. So the others are ignored on the host and with the user's own services.
	isIgnored := map[string]bool{
		"pool":      true, // useWorkingTree sets the pool
		"download":  true, // useWorkingTree sets the download directory
		"memory":    !kind.TakesLimits(),
		"cpu":       !kind.TakesLimits(),
		"platform":  !kind.TakesPlatform() || (kind.RunsCommand() && isOnHost),
		"user":      isOnHost || hasOtherImage, // the file's user may not exist in another image
		"network":   inFile("network") != "private" && (isOnHost || hasOwnServices),
		"cache-key": inEffect("cache") == "",
	}
	for name := range strings.FieldsSeq(ServiceFlags) {
		// An empty --image= switches off the project file's services as well as its image.
		isIgnored[name] = hasOwnServices || (isOnHost && hasOtherImage)
	}
	return isIgnored
}

// addVariables adds the file's variables to --env, except those that the user has set.
func (p *project) addVariables(f *pflag.FlagSet) (err error) {
	given := listValues(f, "env")
	for _, variable := range listValues(p.keys, "env") {
		name, _, _ := strings.Cut(variable, "=")
		if !slices.ContainsFunc(given, func(own string) bool { return own == name || strings.HasPrefix(own, name+"=") }) {
			err = errors.Join(err, f.Set("env", variable))
		}
	}
	return err
}
