package osfile

import "golang.org/x/sys/unix"

// StatDisk returns the space of the file system that holds path.
func StatDisk(path string) (Disk, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return Disk{}, err
	}
	block := int64(st.F_bsize)
	return Disk{Size: int64(st.F_blocks) * block, Free: max(0, st.F_bavail) * block, Inodes: st.F_files, FreeInodes: st.F_ffree}, nil
}
