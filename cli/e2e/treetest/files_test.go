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
	content      string // the file's content, or a symlink's target
	isExecutable bool
	time         int64

	// These fields are used only in the model of the local directory.
	// latest is a newer modification time that make may act on without failing the test: the time
	// at which the file arrived in the workspace, or at which weir said that it counts as changed.
	latest int64
	// isVague means that a command set the file's modification time, and the user's copy does not
	// have exactly that time.
	isVague bool
}

func (n node) isDir() bool  { return n.kind == tree.Directory }
func (n node) isFile() bool { return n.kind == tree.Regular || n.kind == tree.Symlink }

func (n node) hasSameContent(other node) bool {
	return n.kind == other.kind && n.content == other.content && n.isExecutable == other.isExecutable
}

// files models a directory tree without its .git. The keys are relative paths.
type files map[string]node

func (f files) listNames() []string { return slices.SortedFunc(maps.Keys(f), tree.CompareNames) }

// listAbove returns the parent directories of name, innermost first, without the root.
func listAbove(name string) (dirs []string) {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		dirs = append(dirs, dir)
	}
	return dirs
}

// hasFileAbove reports whether a parent of name is a file or symlink instead of a directory.
func (f files) hasFileAbove(name string) bool {
	return slices.ContainsFunc(listAbove(name), func(dir string) bool { return f[dir].isFile() })
}

func (f files) addWithDirs(name string, n node) {
	f[name] = n
	for _, dir := range listAbove(name) {
		f[dir] = node{kind: tree.Directory}
	}
}

// isIgnored reports whether git would ignore name. It supports only the simple patterns that these
// tests use.
func (f files) isIgnored(name string, isDir bool) bool {
	// .git/info/exclude always ignores this name.
	if name == includedName {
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

// readFiles reads a real directory into a model, with its modification times.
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

// editor makes each change both in a real directory and in its model.
type editor struct {
	*history
	top       string
	files     files
	isCommand bool  // a command makes the edits, so real files get the current time
	sent      files // the files that were uploaded for the command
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
		n.time = e.commandAt // the time that the user's copy will get
	}
	e.files[name] = n
	if !e.isCommand {
		e.must(os.Chtimes(e.realPath(name), time.Time{}, time.Unix(0, t)))
	}
}

var ancient = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)

// makeAncient gives a file a modification time before that of all other files, as touch -d could.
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

// renameName renames a file or directory, and keeps the modification times as mv does.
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

// hasTiedPartner reports whether a file has the same modification time as its make input or target.
// The model gives all files that one command writes the same time, which represents their real
// order only until they are renamed.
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
