package bundle

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
)

var errNotDirectory = errors.New("not a directory")

// cursor keeps the parent directories of the current path open, so that moving to the next path in
// sorted order needs no walk from the root. Unlike os.Root, a cursor never follows symbolic links.
type cursor struct {
	stack []openDir // stack[0] is the root, which the caller closes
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

// leaveUntil closes the open directories that are neither name nor a parent of name.
func (c *cursor) leaveUntil(name string) {
	for top := len(c.stack) - 1; !tree.IsWithin(name, c.stack[top].name); top-- {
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

// describeError wraps err with the action and the entry's full name. It drops the path that package
// os reported, which may be partial or temporary.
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
