package command

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/workerd/supervise"
)

// daemonDirs have the sockets and files through which any user can learn about all processes of the machine, or
// reach those of other jobs.
var daemonDirs = []string{
	"/run/dbus", "/var/run/dbus", // the system bus, over which systemd lists the command lines in a unit
	"/run/systemd",                 // systemd's own sockets, and the commands of transient units
	"/run/user",                    // the session buses and service managers of users
	"/run/log", "/var/log/journal", // the journal, which has the command lines of programs that log or crash
	"/run/pcp", "/run/netdata", // monitors of processes
	"/run/screen", // a directory that every user may write to
}

// resolverDir stays visible to jobs, because /etc/resolv.conf often links into it, and the C
// library may use its socket.
const (
	resolverDir     = "/run/systemd/resolve"
	resolverMonitor = resolverDir + "/io.systemd.Resolve.Monitor" // reports the queries of all programs
)

// hideDaemons gives a view empty directories in place of the daemonDirs below root.
func hideDaemons(view *supervise.View, root string) error {
	monitor := filepath.Join(root, resolverMonitor)
	if _, err := os.Stat(monitor); err == nil {
		view.Mounts = append(view.Mounts, supervise.Mount{Source: os.DevNull, Target: monitor})
	}
	for _, dir := range daemonDirs {
		target, err := filepath.EvalSymlinks(filepath.Join(root, dir))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		cover := supervise.Mount{Target: target}
		if !slices.Contains(view.Mounts, cover) {
			view.Mounts = append(view.Mounts, cover)
		}
	}
	view.Shared = append(view.Shared, filepath.Join(root, resolverDir))
	return nil
}
