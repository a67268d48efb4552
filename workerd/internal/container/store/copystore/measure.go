//go:build linux

package copystore

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// MeasureCreate implements container.CopyingStore.
func (s *Store) MeasureCreate(base string) diskspace.Amount {
	if base == "" {
		return diskspace.Amount{}
	}
	return s.measureCopy(s.Tree(base))
}

// MeasureCache implements container.CopyingStore.
func (s *Store) MeasureCache(scope, name string) diskspace.Amount {
	version, err := s.AcquireCache(scope, name)
	if err != nil {
		return diskspace.Amount{}
	}
	defer func() { _ = version.Release() }() // a layer that it cannot remove goes at the next start
	if len(version.Layers) == 0 {
		return diskspace.Amount{}
	}
	return s.measureCopy(version.Layers[0])
}

// measureCopy returns the space that a copy of a directory takes.
func (s *Store) measureCopy(dir string) (total diskspace.Amount) {
	counted := map[uint64]bool{} // by inode, since a copy keeps hard links
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err != nil {
			return nil // the copy reports the error
		}
		inode := info.Sys().(*syscall.Stat_t).Ino
		if counted[inode] {
			return nil
		}
		counted[inode] = true
		size := info.Size()
		isCloned := s.clonesFiles && info.Mode().IsRegular()
		isInInode := info.Mode()&fs.ModeSymlink != 0 && size <= maxInlineLinkBytes
		if isCloned || isInInode {
			size = 0
		}
		total = total.Plus(diskspace.MeasureCopy(info.Mode(), size))
		return nil
	})
	return total
}

// maxInlineLinkBytes is the longest target of a symbolic link that all usual file systems keep in its inode.
const maxInlineLinkBytes = 59

// canCloneFiles reports whether the file system of a directory has reflinks. It writes no data, so it works on a full disk.
func canCloneFiles(dir string) bool {
	var files [2]*os.File
	for i := range files {
		file, err := os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600)
		if err != nil {
			return false
		}
		defer file.Close()
		files[i] = file
	}
	return unix.IoctlFileClone(int(files[0].Fd()), int(files[1].Fd())) == nil
}
