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
