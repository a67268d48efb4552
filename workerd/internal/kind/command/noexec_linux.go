package command

import "golang.org/x/sys/unix"

// isMountedNoexec reports whether the file system of dir forbids running its programs.
func isMountedNoexec(dir string) bool {
	var stat unix.Statfs_t
	return unix.Statfs(dir, &stat) == nil && stat.Flags&unix.ST_NOEXEC != 0
}
