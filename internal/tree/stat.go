package tree

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// ErrNotRegular means that a name which was to be read is not that of a regular file.
var ErrNotRegular = errors.New("not a regular file")

// IsGone reports whether an error means that a name does not exist, perhaps since a file or a link has
// taken the place of a directory above it.
func IsGone(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) }

// Stat is what the file system says about a file. Its times are nanoseconds since 1970.
type Stat struct {
	Mode     fs.FileMode
	UID, GID uint32
	Size     int64
	Modified int64
	Changed  int64 // ctime, which no program can set; equal to Modified on Windows
	Inode    uint64
	Links    uint64
}

// Stamp returns a number, never 0, that changes whenever the file does. A second change within one tick of the
// file system's clock may go unnoticed, so only the stamp of an older file can be trusted.
func (s Stat) Stamp() uint64 { return osfile.Stamp(s.Size, s.Modified, s.Changed, s.Inode) }

// Attributes returns the fields of s that File.OnDisk stores.
func (s Stat) Attributes() Attributes { return Attributes{Modified: s.Modified, Mode: s.Mode} }

// toNanoseconds converts a time to nanoseconds since 1970. It clamps times that would overflow an
// int64, so that they still compare as very early or very late.
func toNanoseconds(seconds, nanoseconds int64) int64 {
	const second = int64(time.Second)
	const maxSeconds = math.MaxInt64/second - 10
	return min(max(seconds, -maxSeconds), maxSeconds)*second + nanoseconds
}

// Walk calls visit for root, under the name ".", and for everything below it, in the order of
// CompareNames. It skips directories that it has no permission to read.
func Walk(root *os.Root, visit func(dir Dir, name string, stat Stat) error) error {
	rootDir, err := OpenDir(root, ".")
	if err != nil {
		return err
	}
	defer rootDir.Close()
	stat, err := rootDir.Stat(".")
	if err == nil {
		err = visit(rootDir, ".", stat)
	}
	if err != nil {
		return err
	}
	return walkEntries(rootDir, "", visit)
}

func walkEntries(dir Dir, prefix string, visit func(Dir, string, Stat) error) error {
	bases, err := dir.ListNames()
	if err != nil {
		return err
	}
	slices.Sort(bases)
	for _, base := range bases {
		err := walkEntry(dir, prefix+base, base, visit)
		if err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

func walkEntry(dir Dir, name, base string, visit func(Dir, string, Stat) error) error {
	stat, err := dir.Stat(base)
	if err != nil {
		return err
	}
	if err := visit(dir, name, stat); err != nil || !stat.Mode.IsDir() {
		return err
	}
	below, err := dir.OpenBelow(base)
	if err != nil {
		return err
	}
	defer below.Close()
	return walkEntries(below, name+"/", visit)
}
