//go:build linux

package supervise

import (
	"fmt"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Mode is how a supervisor keeps track of its command's processes.
type Mode int

const (
	// Namespace: the supervisor is process 1 of a PID namespace, with its own mounts and
	// /proc. When it ends, the kernel kills everything inside.
	Namespace Mode = iota + 1
	// UserNamespace is the same without root, inside a user namespace. Files of
	// other users show as nobody's.
	UserNamespace
	// Subreaper: orphans become the supervisor's children, and it kills its
	// descendants until none is left. A hostile command of the same user can kill
	// its supervisor; in the other modes it cannot.
	Subreaper
	// Runtime is a Subreaper for a container runtime such as runc, whose containers' processes are
	// supervised like its own. It is the only mode in which processes may gain privileges, as far as
	// the container allows. It is not for a job's own commands.
	Runtime
)

func (m Mode) String() string {
	switch m {
	case Namespace:
		return "PID namespace"
	case UserNamespace:
		return "user and PID namespace"
	case Subreaper:
		return "subreaper"
	case Runtime:
		return "subreaper of containers"
	default:
		return fmt.Sprintf("mode %d", int(m))
	}
}

// HasNamespaces reports whether commands have their own /proc, and whether Command.Hide works.
func (m Mode) HasNamespaces() bool { return m == Namespace || m == UserNamespace }

// processAttributes returns the attributes of the supervisor process. Pdeathsig tells it of our
// death in addition to the closed control socket.
func (m Mode) processAttributes() *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	switch m {
	case Subreaper, Runtime:
		attr.Pdeathsig = syscall.SIGTERM // it has to kill the others before it ends
	case Namespace:
		attr.Cloneflags = unix.CLONE_NEWPID | unix.CLONE_NEWNS
	case UserNamespace:
		attr.Cloneflags = unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNS
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: os.Geteuid(), HostID: os.Geteuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: os.Getegid(), HostID: os.Getegid(), Size: 1}}
		attr.AmbientCaps = []uintptr{unix.CAP_SYS_ADMIN} // to mount; the command gets none
	}
	return attr
}
