//go:build linux

package layerdiff

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/dirs/treecopy"
)

// Change says how much a tree has changed. Each value may include the changes of the smaller ones.
type Change int

// The kinds of change. The times of directories are ignored, since any temporary file changes them.
const (
	Unchanged Change = iota
	Touched          // all paths are equal, but files may have other times or hard links
	Added            // there are new paths
	Rewritten        // a path is gone or differs
)

// Difference is a Change and, if that is Rewritten, a path that is gone or differs.
type Difference struct {
	Change Change
	Path   string // below the root; ".": the root itself
}

// DiffersError means that a path has different types, contents, modes, owners or extended attributes
// in two stacks.
type DiffersError struct{ Path string }

func (e *DiffersError) Error() string { return e.Path + " differs" }

func newDiffersError() error { return &DiffersError{Path: "."} }

// addParent makes the path of a DiffersError relative to the directory that has the entry name.
func addParent(name string, err error) error {
	if differs, ok := errors.AsType[*DiffersError](err); ok {
		differs.Path = path.Join(name, differs.Path)
	}
	return err
}

// Compare returns the change from one stack to another. It does not read those files of after for
// whose path on the host isUntouched returns true. isUntouched may be nil.
func Compare(before, after []string, isUntouched func(hostPath string) bool) (Difference, error) {
	roots, err := pairRoots(before, after)
	if err != nil {
		return Difference{}, err
	}
	c := comparison{isUntouched: isUntouched}
	err = c.comparePair("", roots)
	if differs, ok := errors.AsType[*DiffersError](err); ok {
		return Difference{Rewritten, differs.Path}, nil
	}
	return Difference{Change: c.change}, err
}

type comparison struct {
	isUntouched func(path string) bool
	change      Change
}

func (c *comparison) comparePair(_ string, p pair) error {
	switch {
	case !p.before.exists():
		c.change = Added
		return nil
	case !p.after.exists():
		return newDiffersError()
	case c.isUntouched != nil && c.isUntouched(p.after.path):
		return nil
	}
	if err := checkEqual(p.before, p.after); err != nil {
		return err
	}
	if p.after.isDir() {
		return p.visitChildren(c.comparePair)
	}
	if p.after.stat.Mtim != p.before.stat.Mtim || p.after.stat.Nlink > 1 {
		c.change = max(c.change, Touched)
	}
	return nil
}

// checkEqual returns a DiffersError if two entries differ. It does not look into directories.
func checkEqual(a, b entry) error {
	if a.stat.Mode != b.stat.Mode || a.stat.Uid != b.stat.Uid || a.stat.Gid != b.stat.Gid || a.stat.Rdev != b.stat.Rdev {
		return newDiffersError()
	}
	xattrsA, errA := treecopy.ReadXattrs(a.path)
	xattrsB, errB := treecopy.ReadXattrs(b.path)
	if err := errors.Join(errA, errB); err != nil {
		return err
	}
	switch {
	case !maps.Equal(xattrsA, xattrsB):
		return newDiffersError()
	case a.fileType() == unix.S_IFLNK:
		return checkEqualTargets(a, b)
	case a.fileType() == unix.S_IFREG:
		return checkEqualContents(a, b)
	}
	return nil
}

func checkEqualTargets(a, b entry) error {
	targetA, errA := os.Readlink(a.path)
	targetB, errB := os.Readlink(b.path)
	if err := errors.Join(errA, errB); err != nil {
		return err
	}
	if targetA != targetB {
		return newDiffersError()
	}
	return nil
}

const compareBufferBytes = 128 << 10

func checkEqualContents(a, b entry) error {
	size := a.stat.Size
	if size != b.stat.Size {
		return newDiffersError()
	}
	const flags = os.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK
	fileA, err := os.OpenFile(a.path, flags, 0)
	if err != nil {
		return err
	}
	defer fileA.Close()
	fileB, err := os.OpenFile(b.path, flags, 0)
	if err != nil {
		return err
	}
	defer fileB.Close()
	bufferA := make([]byte, min(size, compareBufferBytes))
	bufferB := make([]byte, len(bufferA))
	for offset := int64(0); offset < size; {
		// A step can make a sparse file of terabytes at no cost, so common holes are not read.
		offset = min(skipHole(fileA, offset, size), skipHole(fileB, offset, size))
		n := min(size-offset, compareBufferBytes)
		_, errA := fileA.ReadAt(bufferA[:n], offset)
		_, errB := fileB.ReadAt(bufferB[:n], offset)
		if err := errors.Join(errA, errB); err != nil {
			return err
		}
		if !bytes.Equal(bufferA[:n], bufferB[:n]) {
			return newDiffersError()
		}
		offset += n
	}
	return nil
}

// skipHole returns the first position from offset on at which a file may have data, or else its size.
func skipHole(f *os.File, offset, size int64) int64 {
	next, err := f.Seek(offset, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return size
	}
	if err != nil { // The file system cannot find holes.
		return offset
	}
	return min(next, size)
}
