//go:build linux

package treetest

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/tree"
)

// node is a file, link or directory of the model.
type node struct {
	kind         tree.Type
	content      string // or a link's target
	isExecutable bool
	time         int64

	// Only in the local directory:
	latest  int64 // weir may treat it as if it had this time, since it has arrived then, or weir has said so
	isVague bool  // a command has given it a time that the user's copy has not got exactly
}

func (n node) isDir() bool  { return n.kind == tree.Directory }
func (n node) isFile() bool { return n.kind == tree.Regular || n.kind == tree.Symlink }

func (n node) hasSameContent(other node) bool {
	return n.kind == other.kind && n.content == other.content && n.isExecutable == other.isExecutable
}

// files is a directory of the model, without its .git.
type files map[string]node

func (f files) listNames() []string { return slices.SortedFunc(maps.Keys(f), tree.CompareNames) }

// listAbove returns the directories above a name, from the innermost on, without the top.
func listAbove(name string) (dirs []string) {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		dirs = append(dirs, dir)
	}
	return dirs
}

// hasFileAbove reports whether a file or link stands where a name needs a directory.
func (f files) hasFileAbove(name string) bool {
	return slices.ContainsFunc(listAbove(name), func(dir string) bool { return f[dir].isFile() })
}

func (f files) addWithDirs(name string, n node) {
	f[name] = n
	for _, dir := range listAbove(name) {
		f[dir] = node{kind: tree.Directory}
	}
}

// isIgnored is git's answer for the simple patterns that the histories use.
func (f files) isIgnored(name string, isDir bool) bool {
	if name == includedName { // by .git/info/exclude
		return true
	}
	for _, dir := range append(listAbove(name), ".") {
		for pattern := range strings.FieldsSeq(f[path.Join(dir, ".gitignore")].content) {
			pattern, isForDirs := strings.CutSuffix(pattern, "/")
			if matches, _ := path.Match(pattern, path.Base(name)); matches && (isDir || !isForDirs) {
				return true
			}
		}
	}
	return path.Dir(name) != "." && f.isIgnored(path.Dir(name), true)
}

// selectSources returns the files that git tracks or would add, and the directories that it does not ignore.
func (f files) selectSources(isTracked map[string]bool) files {
	sources := files{}
	for name, n := range f {
		if !f.isIgnored(name, n.isDir()) || isTracked[name] {
			sources.addWithDirs(name, n)
		}
	}
	return sources
}

// readFiles returns a real directory, with the times that it has there.
func readFiles(top string) (files, error) {
	all := files{}
	return all, fs.WalkDir(os.DirFS(top), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case name == ".git":
			return fs.SkipDir
		case d.IsDir():
			all[name] = node{kind: tree.Directory}
			return nil
		case !d.Type().IsRegular():
			target, err := os.Readlink(filepath.Join(top, name))
			all[name] = node{kind: tree.Symlink, content: target}
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		text, err := os.ReadFile(filepath.Join(top, name))
		all[name] = node{kind: tree.Regular, content: string(text), isExecutable: info.Mode()&0o100 != 0, time: info.ModTime().UnixNano()}
		return err
	})
}

// editor changes a real directory and its model alike.
type editor struct {
	*history
	top       string
	files     files
	isCommand bool  // then the real files get the machine's time
	sent      files // to the command
}

func (e *editor) realPath(name string) string { return filepath.Join(e.top, name) }

func (e *editor) removeName(name string) {
	if e.files.hasFileAbove(name) {
		return
	}
	e.must(os.RemoveAll(e.realPath(name)))
	maps.DeleteFunc(e.files, func(other string, _ node) bool { return tree.IsWithin(other, name) })
}

// makeDirs makes a directory, in place of any file that is in its way.
func (e *editor) makeDirs(dir string) {
	if dir == "." || e.files[dir].isDir() {
		return
	}
	e.makeDirs(path.Dir(dir))
	e.removeName(dir)
	e.must(os.MkdirAll(e.realPath(dir), 0o755))
	e.files[dir] = node{kind: tree.Directory}
}

// writeFile writes into a regular file, and replaces anything else.
func (e *editor) writeFile(name, content string, t int64) {
	e.makeDirs(path.Dir(name))
	if e.files[name].kind != tree.Regular {
		e.removeName(name)
	}
	e.must(os.MkdirAll(filepath.Dir(e.realPath(name)), 0o755))
	e.must(os.WriteFile(e.realPath(name), []byte(content), 0o644))
	old := e.files[name]
	e.files[name] = node{kind: tree.Regular, content: content, isExecutable: old.isExecutable}
	e.setTime(name, t)
}

func (e *editor) setTime(name string, t int64) {
	n := e.files[name]
	n.time = t
	if e.isCommand {
		n.time = e.commandAt // as for the user's copy
	}
	e.files[name] = n
	if !e.isCommand {
		e.must(os.Chtimes(e.realPath(name), time.Time{}, time.Unix(0, t)))
	}
}

var ancient = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)

// makeAncient dates a file before all others, as touch -d does.
func (e *editor) makeAncient(name string) {
	n := e.files[name]
	e.files[name] = node{kind: n.kind, content: n.content, isExecutable: n.isExecutable, time: ancient.UnixNano()}
	e.must(os.Chtimes(e.realPath(name), time.Time{}, ancient))
}

func (e *editor) makeLink(name, target string) {
	e.makeDirs(path.Dir(name))
	e.removeName(name)
	e.must(os.MkdirAll(filepath.Dir(e.realPath(name)), 0o755))
	e.must(os.Symlink(target, e.realPath(name)))
	e.files[name] = node{kind: tree.Symlink, content: target}
}

func (e *editor) toggleMode(name string) {
	n := e.files[name]
	n.isExecutable = !n.isExecutable
	e.files[name] = n
	mode := fs.FileMode(0o644)
	if n.isExecutable {
		mode = 0o755
	}
	e.must(os.Chmod(e.realPath(name), mode))
}

// renameName keeps the times, as mv does.
func (e *editor) renameName(from, to string) {
	if tree.IsWithin(from, to) || tree.IsWithin(to, from) {
		return
	}
	e.makeDirs(path.Dir(to))
	e.removeName(to)
	e.must(os.MkdirAll(filepath.Dir(e.realPath(to)), 0o755))
	e.must(os.MkdirAll(filepath.Dir(e.realPath(from)), 0o755))
	e.must(os.Rename(e.realPath(from), e.realPath(to)))
	for name, n := range maps.Clone(e.files) {
		if tree.IsWithin(name, from) {
			delete(e.files, name)
			n.isVague = n.isVague || (e.isCommand && !e.sent[name].hasSameContent(n))
			e.files[to+name[len(from):]] = n
		}
	}
	if e.isCommand && e.files.hasTiedPartner(to) {
		n := e.files[to]
		n.isVague = true
		e.files[to] = n
	}
}

// hasTiedPartner reports whether a file has the time of its input or its target. The model gives all files of a
// command one time, which stands for their real order only as long as they keep their names.
func (f files) hasTiedPartner(name string) bool {
	for inputSuffix, targetSuffix := range targetSuffixes {
		input, target := withSuffix(name, inputSuffix), withSuffix(name, targetSuffix)
		areFiles := f[input].kind == tree.Regular && f[target].kind == tree.Regular
		if (name == input || name == target) && areFiles && f[input].time == f[target].time {
			return true
		}
	}
	return false
}
