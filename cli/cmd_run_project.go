package cli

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
	"time"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/treesync"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/smallfile"
	"github.com/weirbuild/weir/internal/textfile"
)

// project is the content of a ProjectFile. Its author may be anybody, so it has no setting that
// names a cluster or reads something of the user's, and nothing in its values is expanded.
type project struct {
	pool, image, network   string
	user, cacheKey         string
	env, caches, artifacts []string
	download               string // relative to the top of the tree
	timeout                time.Duration
	services               [len(serviceFlags)][]string
	labels                 []string
	// These are values for the flags; "": the file has none.
	memory, cpu, includeGit string
}

var serviceFlags = [...]string{"service", "service-env", "service-port", "service-arg", "service-after", "service-file"}

// newFlags returns the file's keys.
func (p *project) newFlags() *pflag.FlagSet {
	f := newFlagSet()
	f.StringVar(&p.pool, "pool", "", "")
	f.StringVar(&p.image, "image", "", "")
	f.StringVar(&p.user, "user", "", "")
	f.StringVar(&p.network, "network", "", "")
	f.StringArrayVar(&p.env, "env", nil, "")
	f.StringArrayVar(&p.caches, "cache", nil, "")
	f.StringVar(&p.cacheKey, "cache-key", "", "")
	f.StringArrayVar(&p.artifacts, "artifact", nil, "")
	for i, name := range serviceFlags {
		f.StringArrayVar(&p.services[i], name, nil, "")
	}
	f.StringVar(&p.download, "download", "", "")
	f.DurationVar(&p.timeout, "timeout", 0, "")
	f.StringArrayVar(&p.labels, "label", nil, "")
	f.Var(new(bytesize.Size), "memory", "")
	f.Float64("cpu", 0, "")
	f.Bool("include-git", false, "")
	return f
}

// readProject reads the nearest ProjectFile between the current directory and the top, if there is one.
func readProject(t *treesync.WorkingTree, e *cmdenv.Env) (*project, error) {
	for dir := t.Current; ; dir = path.Dir(dir) {
		file := filepath.Join(t.Top, dir, treesync.ProjectFile)
		misnamed := strings.TrimSuffix(file, ".yaml") + ".yml"
		_, misnamedErr := os.Lstat(misnamed)
		switch info, err := os.Lstat(file); {
		case errors.Is(err, fs.ErrNotExist) && misnamedErr == nil:
			return nil, cmdenv.UsageError("weir does not read %s: rename it to %s", ui.DisplayName(misnamed), treesync.ProjectFile)
		case errors.Is(err, fs.ErrNotExist) && dir == ".":
			return &project{}, nil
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

// parseProject reads the file in the tree's directory dir.
func parseProject(e *cmdenv.Env, file, dir string) (*project, error) {
	data, err := smallfile.Read(file)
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
		if pair[0].Value == "env" {
			if err := flattenVariables(pair[1]); err != nil {
				return nil, fmt.Errorf("%s:%w", file, err)
			}
		}
	}
	p := &project{}
	keys := p.newFlags()
	cmdline.CheckValues(keys, e.Stderr)
	if err := cmdline.SetFromPairs(keys, file, pairs); err != nil {
		return nil, err
	}
	for name, value := range map[string]*string{"memory": &p.memory, "cpu": &p.cpu, "include-git": &p.includeGit} {
		if keys.Changed(name) {
			*value = keys.Lookup(name).Value.String()
		}
	}
	if err := p.checkAndResolve(dir); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return p, nil
}

// findTag returns a value that YAML has taken for a tag, and so has left empty.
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

// flattenVariables rewrites "NAME: VALUE" lines as a list of NAME=VALUE. Its error begins with the line.
func flattenVariables(n *yaml.Node) error {
	if n.Kind != yaml.MappingNode {
		return nil
	}
	list := yaml.Node{Kind: yaml.SequenceNode}
	for pair := range slices.Chunk(n.Content, 2) {
		name, value := pair[0], cmp.Or(pair[1].Alias, pair[1])
		if value.Kind != yaml.ScalarNode || cmdline.IsNull(value) {
			return fmt.Errorf("%d: variable %q needs one value, which may be \"\"; the file cannot pass on your own variables", name.Line, name.Value)
		}
		list.Content = append(list.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: name.Value + "=" + value.Value})
	}
	*n = list
	return nil
}

func (p *project) checkAndResolve(dir string) error {
	for _, variable := range p.env {
		if !strings.Contains(variable, "=") {
			return fmt.Errorf("env %q: want NAME=VALUE; the file cannot pass on your own variables", variable)
		}
	}
	for _, label := range p.labels {
		if label != "" && !strings.Contains(label, "=") {
			return fmt.Errorf("label %q: want NAME=VALUE", label)
		}
	}
	if p.download == "" {
		return nil
	}
	inTree := filepath.Join(dir, filepath.FromSlash(p.download))
	err := treesync.CheckInTree(inTree)
	if filepath.IsAbs(p.download) || strings.ContainsAny(p.download[:1], `/\~`) {
		err = errors.New("it is not a relative path")
	}
	if err != nil {
		return fmt.Errorf("download %q: %w; name a directory in the working tree", p.download, err)
	}
	p.download = inTree
	return nil
}

// setUnlessGiven sets a flag to those of some values that are not empty, unless the user has set it.
func setUnlessGiven(f *pflag.FlagSet, name string, values ...string) (err error) {
	if f.Changed(name) {
		return nil
	}
	for _, value := range values {
		if value != "" {
			err = errors.Join(err, f.Set(name, value))
		}
	}
	return err
}

// applyToJob sets the flags that are not only for commands, unless the user has set them.
func (p *project) applyToJob(f *pflag.FlagSet, takesLimits bool) error {
	err := setUnlessGiven(f, "label", p.labels...)
	if takesLimits {
		err = errors.Join(err, setUnlessGiven(f, "memory", p.memory), setUnlessGiven(f, "cpu", p.cpu))
	}
	if f.Lookup("include-git") != nil { // weir exec always sends .git
		err = errors.Join(err, setUnlessGiven(f, "include-git", p.includeGit))
	}
	return err
}

// applyToCommand sets the flags of a command job that the user has not set. Variables are merged by name.
func (p *project) applyToCommand(f *pflag.FlagSet) error {
	var errs []error
	setDefault := func(name string, values ...string) { errs = append(errs, setUnlessGiven(f, name, values...)) }
	setDefault("image", p.image)
	image := f.Lookup("image")
	isOnHost, hasOwnServices := image.Value.String() == "", f.Changed("service")
	if isOnHost {
		image.Changed = false
	} else if image.Value.String() == p.image || p.image == "" { // another image has other users
		setDefault("user", p.user)
	}
	if p.network == "private" || (!isOnHost && !hasOwnServices) {
		setDefault("network", p.network)
	}
	if !hasOwnServices && (!isOnHost || p.image == "") { // --image= leaves out the file's containers
		for i, name := range serviceFlags {
			setDefault(name, p.services[i]...)
		}
	}
	setDefault("cache", p.caches...)
	if caches := cmdline.UnwrapValue(f.Lookup("cache").Value).(pflag.SliceValue).GetSlice(); strings.Join(caches, "") != "" {
		setDefault("cache-key", p.cacheKey)
	}
	setDefault("artifact", p.artifacts...)
	given := cmdline.UnwrapValue(f.Lookup("env").Value).(pflag.SliceValue).GetSlice()
	for _, variable := range p.env {
		name, _, _ := strings.Cut(variable, "=")
		if !slices.ContainsFunc(given, func(own string) bool { return strings.HasPrefix(own, name+"=") }) {
			errs = append(errs, f.Set("env", variable))
		}
	}
	return errors.Join(errs...)
}
