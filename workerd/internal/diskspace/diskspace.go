package diskspace

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/sys/syserr"
)

// The package knows disks only through these two functions, so that its model test can imitate them.
var (
	statDisk   = osfile.StatDisk
	isSameDisk = osfile.IsSameDisk
)

// IsFull reports whether an error means that a disk is full or a quota is exceeded.
func IsFull(err error) bool { return syserr.IsDiskFull(err) }

// Usage returns the size of a directory's disk, and how much of it users other than root
// can still use.
func Usage(dir string) (free, size int64, err error) {
	disk, err := statDisk(dir)
	if err != nil {
		return 0, 0, fmt.Errorf("read free space of %s: %w", dir, err)
	}
	return disk.Free, disk.Size, nil
}

// fullBytes is the free space below which a disk counts as full.
const fullBytes = 1 << 20

// Full returns a message if a directory's disk is nearly full, which may explain an error, and ""
// otherwise.
func Full(dir string) string { return Shortage(dir, fullBytes) }

// Shortage returns a message if a directory's disk has fewer than least bytes free for users other than
// root, or an equally small share of its inodes. Otherwise it returns "".
func Shortage(dir string, least int64) string { return takeSample(dir).describeShortage(least) }

// diskSample is the state of a directory's disk at one moment.
type diskSample struct {
	dir  string
	disk osfile.Disk
	err  error
}

func takeSample(dir string) diskSample {
	disk, err := statDisk(dir)
	return diskSample{dir, disk, err}
}

func (s diskSample) describeShortage(least int64) string {
	dir := s.dir
	disk := s.disk
	if errors.Is(s.err, fs.ErrNotExist) {
		return "" // the code that uses the directory creates it or reports the error
	} else if s.err != nil {
		return fmt.Sprintf("cannot read the free space of %s: %v", dir, s.err)
	}
	free := disk.Free
	inodes := uint64(0)
	if size := float64(disk.Size); size > 0 {
		inodes = uint64(min(1, float64(least)/size) * float64(disk.Inodes))
	}
	hasNoInodeLeft := disk.Inodes > 0 && disk.FreeInodes == 0
	switch {
	case free < least:
		return fmt.Sprintf("the disk of %s is nearly full: %d MiB free, at least %d MiB required", dir, free>>20, least>>20)
	case disk.FreeInodes < inodes || (least > 0 && hasNoInodeLeft):
		return fmt.Sprintf("the disk of %s is nearly full: %d inodes free, at least %d required: remove files",
			dir, disk.FreeInodes, max(inodes, 1))
	}
	return ""
}
