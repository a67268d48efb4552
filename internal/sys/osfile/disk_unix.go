//go:build unix && !openbsd

package osfile

import "golang.org/x/sys/unix"

// StatDisk returns the space of the file system that holds path.
func StatDisk(path string) (Disk, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return Disk{}, err
	}
	block := int64(st.Bsize)
	return Disk{
		Size:       int64(st.Blocks) * block,
		Free:       max(0, int64(st.Bavail)) * block,
		Inodes:     st.Files,
		FreeInodes: uint64(max(0, st.Ffree)),
	}, nil
}
