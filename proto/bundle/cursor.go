package bundle

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
)

var errNotDirectory = errors.New("not a directory")

// cursor keeps the directories on the way to one name open, so that the next name in order costs
// no walk from the root. Unlike os.Root, it follows no links at all.
type cursor struct {
	stack []openDir // the first is the root, which belongs to the caller
}

type openDir struct {
	name string
	root *os.Root
}

func newCursor(root *os.Root) *cursor { return &cursor{stack: []openDir{{root: root}}} }

// enterDir returns the named directory, which is valid until the cursor moves out of it.
func (c *cursor) enterDir(name string) (*os.Root, error) {
	c.leaveUntil(name)
	for {
		top := c.stack[len(c.stack)-1]
		if top.name == name {
			return top.root, nil
		}
		base, _, _ := strings.Cut(strings.TrimPrefix(name[len(top.name):], "/"), "/")
		next := openDir{name: joinName(top.name, base)}
		var err error
		if next.root, err = openSubdirectory(top.root, base); err != nil {
			return nil, describeError("open directory", next.name, err)
		}
		c.stack = append(c.stack, next)
	}
}

// enterParent returns the directory that holds name, and the last component of name.
func (c *cursor) enterParent(name string) (*os.Root, string, error) {
	parent, base := splitName(name)
	dir, err := c.enterDir(parent)
	return dir, base, err
}

// leaveUntil closes the directories that are not on the way to name.
func (c *cursor) leaveUntil(name string) {
	for top := len(c.stack) - 1; !isWithin(name, c.stack[top].name); top-- {
		_ = c.stack[top].root.Close()
		c.stack = c.stack[:top]
	}
}

func (c *cursor) close() { c.leaveUntil("") }

func openSubdirectory(parent *os.Root, base string) (*os.Root, error) {
	before, err := parent.Lstat(base)
	if err != nil {
		return nil, err
	}
	if !before.IsDir() {
		return nil, errNotDirectory
	}
	// Without the dot, OpenRoot would block if a named pipe has just taken the directory's place.
	dir, err := parent.OpenRoot(base + "/.")
	if err != nil {
		return nil, err
	}
	after, err := dir.Stat(".")
	if err == nil && !os.SameFile(before, after) {
		err = errNotDirectory
	}
	if err != nil {
		_ = dir.Close()
		return nil, err
	}
	return dir, nil
}

// describeError names the entry, in place of the partial or temporary name that package os saw.
func describeError(action, name string, err error) error {
	switch e := err.(type) {
	case nil:
		return nil
	case *fs.PathError:
		err = e.Err
	case *os.LinkError:
		err = e.Err
	}
	return fmt.Errorf("%s %q: %w", action, name, err)
}

// maxPathBytes is the length of a name that every system accepts below a usual directory.
const maxPathBytes = 512

// pathStatter describes names in their order, with one system call for each. Like a cursor it follows no link, but
// somebody could put one on the way meanwhile. That does for a user's own tree: Pack looks again with a cursor.
type pathStatter struct {
	top  string
	dirs []statedDir // on the way to the last name
}

type statedDir struct {
	name string
	info fs.FileInfo
}

func (p *pathStatter) statName(name string) (fs.FileInfo, error) {
	if i := slices.IndexFunc(p.dirs, func(d statedDir) bool { return d.name == name }); i >= 0 {
		return p.dirs[i].info, nil
	}
	if parent, _ := splitName(name); parent != "" {
		if info, err := p.statName(parent); err != nil {
			return nil, err
		} else if !info.IsDir() {
			return nil, errNotDirectory
		}
	}
	info, err := os.Lstat(p.top + "/" + name)
	if err == nil && info.IsDir() {
		p.dirs = append(slices.DeleteFunc(p.dirs, func(d statedDir) bool { return !isWithin(name, d.name) }), statedDir{name, info})
	}
	return info, err
}
