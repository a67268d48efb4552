package tree

import (
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
)

// Cursor reaches the files below a root by their names. It keeps the directories on the way to the last name
// open, so the next name in order costs no walk from the top. Unlike os.Root, it follows no link at all.
// It is for one goroutine.
type Cursor struct {
	root *os.Root
	open []openDir // from the top down
}

type openDir struct {
	name string
	dir  Dir
}

// NewCursor returns a cursor, which must be closed. The caller still owns root.
func NewCursor(root *os.Root) *Cursor { return &Cursor{root: root} }

// Close closes the open directories. The cursor may be used again, as is needed after directories have moved.
func (c *Cursor) Close() {
	for len(c.open) > 0 {
		c.leaveDir()
	}
}

func (c *Cursor) leaveDir() {
	last := len(c.open) - 1
	c.open[last].dir.Close()
	c.open = c.open[:last]
}

// EnterDir opens the named directory. The result is valid until the cursor's next call.
func (c *Cursor) EnterDir(name string) (Dir, error) {
	if len(c.open) == 0 {
		rootDir, err := OpenDir(c.root, ".")
		if err != nil {
			return Dir{}, err
		}
		c.open = append(c.open, openDir{".", rootDir})
	}
	for !IsWithin(name, c.open[len(c.open)-1].name) {
		c.leaveDir()
	}
	for {
		last := c.open[len(c.open)-1]
		if last.name == name {
			return last.dir, nil
		}
		start := 0
		if len(c.open) > 1 {
			start = len(last.name) + 1
		}
		base, _, _ := strings.Cut(name[start:], "/")
		if base == "" || base == "." || base == ".." {
			return Dir{}, &fs.PathError{Op: "open", Path: name, Err: fs.ErrInvalid}
		}
		below, err := last.dir.OpenBelow(base)
		if err != nil {
			return Dir{}, err
		}
		c.open = append(c.open, openDir{name[:start+len(base)], below})
	}
}

// EnterParent returns the directory that holds a name, as EnterDir does, and the name's last component.
func (c *Cursor) EnterParent(name string) (dir Dir, base string, err error) {
	base = path.Base(name)
	if base == ".." || base == "/" {
		return Dir{}, "", &fs.PathError{Op: "open", Path: name, Err: fs.ErrInvalid}
	}
	dir, err = c.EnterDir(path.Dir(name))
	return dir, base, err
}

// Stat returns what the file system says about a name.
func (c *Cursor) Stat(name string) (Stat, error) {
	dir, base, err := c.EnterParent(name)
	if err != nil {
		return Stat{}, err
	}
	return dir.Stat(base)
}

// SetTime sets a name's times of modification and of access.
func (c *Cursor) SetTime(name string, t int64) error {
	dir, base, err := c.EnterParent(name)
	if err != nil {
		return err
	}
	return dir.SetTime(base, t)
}

// Open opens a regular file for reading.
func (c *Cursor) Open(name string) (*os.File, error) {
	dir, base, err := c.EnterParent(name)
	if err != nil {
		return nil, err
	}
	return dir.Open(base)
}

// Readlink returns a link's target, with slashes.
func (c *Cursor) Readlink(name string) (string, error) {
	dir, base, err := c.EnterParent(name)
	if err != nil {
		return "", err
	}
	return dir.Readlink(base)
}

// Describe reads the file with the given name and computes its digest. A missing file is not an
// error: its type is Absent.
func (c *Cursor) Describe(name string) (File, Stat, error) {
	dir, base, err := c.EnterParent(name)
	var stat Stat
	if err == nil {
		stat, err = dir.Stat(base)
	}
	if IsGone(err) {
		return File{Name: name}, Stat{}, nil
	}
	if err != nil {
		return File{Name: name}, Stat{}, err
	}
	f, err := describeEntry(dir, base, name, stat)
	return f, stat, err
}

// describeEntry reads an entry of dir. The stamp comes from stat, which was taken before the read,
// so a later scan notices a change made during the read.
func describeEntry(dir Dir, base, name string, stat Stat) (File, error) {
	f := File{Name: name, Type: TypeOf(stat.Mode), Time: stat.Modified, Stamp: stat.Stamp()}
	switch f.Type {
	case Symlink:
		target, err := dir.Readlink(base)
		f.Digest = DigestLink(target)
		return f, err
	case Regular:
		content, err := dir.Open(base)
		if err != nil {
			return f, err
		}
		defer content.Close()
		f.IsExecutable = stat.Mode&0o100 != 0
		f.Digest, f.Size, err = DigestContent(content)
		return f, err
	}
	return f, nil
}

// Open opens one regular file for reading.
func Open(root *os.Root, name string) (*os.File, error) {
	c := NewCursor(root)
	defer c.Close()
	return c.Open(name)
}

// ReadFile returns the content of one regular file, truncated to maxBytes.
func ReadFile(root *os.Root, name string, maxBytes int64) ([]byte, error) {
	file, err := Open(root, name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, maxBytes))
}
