package osfile

import "golang.org/x/sys/unix"

// IsInMemory reports whether path is on a file system that keeps its files only in memory.
func IsInMemory(path string) (bool, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return false, err
	}
	return st.Type == unix.TMPFS_MAGIC || uint32(st.Type) == unix.RAMFS_MAGIC, nil
}
