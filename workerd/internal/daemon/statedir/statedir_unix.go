//go:build unix

package statedir

import (
	"io/fs"
	"os"
	"syscall"

	"github.com/weirbuild/weir/workerd/misconfig"
)

// checkPrivate refuses a state directory that other users can reach.
func checkPrivate(path string, info fs.FileInfo) error {
	if mode := info.Mode().Perm(); mode&0o077 != 0 {
		return misconfig.Errorf(
			"open state directory: other users can reach %s (mode %04o), which holds the worker's secrets: run chmod 700 %s",
			path, mode, path)
	}
	if owner := info.Sys().(*syscall.Stat_t).Uid; int(owner) != os.Geteuid() {
		return misconfig.Errorf("open state directory: %s belongs to user %d and this worker runs as %d: "+
			"start it as the owner, or give the directory to this user", path, owner, os.Geteuid())
	}
	return nil
}
