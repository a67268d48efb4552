package dirsync

import (
	"bytes"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
)

// readFunc returns the content of a small file, such as a .gitignore or a part of git's index.
type readFunc func(name string) ([]byte, error)

const maxSmallFileBytes = 16 << 20

func readFromDisk(root *os.Root) readFunc {
	return func(name string) ([]byte, error) { return tree.ReadFile(root, name, maxSmallFileBytes) }
}

// preferTexts returns a readFunc that takes a file's content from texts if it is there, and
// otherwise calls read.
func preferTexts(texts map[string][]byte, read readFunc) readFunc {
	return func(name string) ([]byte, error) {
		if text, ok := texts[name]; ok {
			return text, nil
		}
		return read(name)
	}
}

// gitView alone decides on the worker which files belong to a working tree: those that git tracks
// or would add. The worker cannot ask git, since a job may have configured it to run any program.
// If the user's git disagrees, the client's report says so.
type gitView struct {
	files   []tree.File // the recorded files, which show where the repositories are
	read    readFunc
	rules   map[string]*tree.IgnoreRules // by directory
	tracked []string                     // sorted; nil until it is needed

	isStillIgnored map[string]bool // outputs that git has stopped ignoring, and that stay outputs; may be nil
	leftIgnored    []string        // files that belongs has rejected only because they are in isStillIgnored
}

// openView returns a view of the recorded directory.
func (r *Record) openView(read readFunc) *gitView {
	v := newGitView(r.files, read)
	v.isStillIgnored = r.isStillIgnored
	return v
}

func newGitView(files []tree.File, read readFunc) *gitView {
	return &gitView{files: files, read: read, rules: map[string]*tree.IgnoreRules{}}
}

// belongs reports whether a name belongs to the tree. Everything in the .git of an uploaded
// repository belongs, so that the next update undoes what a job has added there.
func (v *gitView) belongs(name string, t tree.Type) bool {
	switch {
	case path.Base(name) == ".git": // a repository that a job has created is not sent back
		return name == ".git" || tree.Find(v.files, name) != nil
	case tree.IsInGit(name):
		return t != tree.Regular || !strings.HasSuffix("/"+name, "/.git/index") // the worker writes the index itself
	}
	isDir := t == tree.Directory
	isIgnored := v.isIgnored(name, t)
	isStillIgnored := v.isStillIgnored[name] && !isDir // never exclude a directory, since the user may add files to it
	if (!isIgnored && !isStillIgnored) || v.isTracked(name, isDir) {
		return true
	}
	if !isIgnored {
		v.leftIgnored = append(v.leftIgnored, name)
	}
	return false
}

func (v *gitView) isIgnored(name string, t tree.Type) bool {
	return v.findRules(path.Dir(name)).IsIgnored(name, t == tree.Directory)
}

// freezeRules reads all ignore rules among files, and returns a view that keeps answering by those
// rules, even if the files change later.
func (v *gitView) freezeRules(files []tree.File) *gitView {
	for i := range files {
		if base := path.Base(files[i].Name); base == ".gitignore" || base == ".git" {
			v.findRules(path.Dir(files[i].Name))
		}
	}
	return &gitView{rules: v.rules, read: func(string) ([]byte, error) { return nil, os.ErrNotExist }}
}

func (v *gitView) findRules(dir string) *tree.IgnoreRules {
	rules, isKnown := v.rules[dir]
	if isKnown {
		return rules
	}
	prefix := ""
	if dir != "." {
		prefix = dir + "/"
		rules = v.findRules(path.Dir(dir))
	}
	// Any of these files may be missing.
	if tree.Find(v.files, prefix+".git") != nil {
		config, _ := v.read(prefix + ".git/config")
		excludes, _ := v.read(prefix + ".git/info/exclude")
		rules = tree.ParseIgnoreRules(excludes, prefix, &tree.IgnoreRules{IgnoresCase: bytes.Contains(config, []byte("ignorecase = true"))})
	}
	if text, err := v.read(prefix + ".gitignore"); err == nil {
		rules = tree.ParseIgnoreRules(text, prefix, rules)
	}
	v.rules[dir] = rules
	return rules
}

// isTracked reports whether git's index has a file, or something in a directory.
func (v *gitView) isTracked(name string, isDir bool) bool {
	if v.tracked == nil {
		v.tracked = listTracked(v.files, v.read)
	}
	if _, found := slices.BinarySearch(v.tracked, name); found || !isDir {
		return found
	}
	i, _ := slices.BinarySearch(v.tracked, name+"/")
	return i < len(v.tracked) && strings.HasPrefix(v.tracked[i], name+"/")
}

func listTracked(files []tree.File, read readFunc) []string {
	names := []string{}
	for _, prefix := range listRepositories(files) {
		index, err := readSentIndex(files, prefix, read)
		if err != nil { // the job has removed the sent index
			continue
		}
		for i := range index.Entries {
			if e := &index.Entries[i]; !e.IsSparse() {
				names = append(names, prefix+e.Name)
			}
		}
	}
	slices.Sort(names)
	return names
}

// isIgnoreFile reports whether a name is that of a file with ignore rules.
func isIgnoreFile(name string) bool {
	return path.Base(name) == ".gitignore" || strings.HasSuffix("/"+name, "/.git/info/exclude")
}

// isGitSetting reports whether a name is that of a small file in .git that a gitView reads.
func isGitSetting(name string) bool {
	return strings.HasSuffix("/"+name, "/.git/info/exclude") || strings.HasSuffix("/"+name, "/.git/config")
}
