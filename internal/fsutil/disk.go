//go:build linux || darwin

package fsutil

import "golang.org/x/sys/unix"

// Disk describes the space of a file system.
type Disk struct {
	Size, Free         int64  // bytes; Free counts only what users other than root can use
	Inodes, FreeInodes uint64 // both 0 if the file system does not count inodes
}

// StatDisk returns the space of the file system that holds path.
func StatDisk(path string) (Disk, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return Disk{}, err
	}
	block := int64(st.Bsize)
	return Disk{Size: int64(st.Blocks) * block, Free: int64(st.Bavail) * block, Inodes: st.Files, FreeInodes: st.Ffree}, nil
}
