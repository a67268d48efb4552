package supervise

import (
	"errors"
	"fmt"
)

// Mode is how a supervisor keeps track of its command's processes.
type Mode int

const (
	// Namespace makes the supervisor process 1 of a PID namespace, with its own mounts and /proc.
	// When the supervisor ends, the kernel kills everything inside.
	Namespace Mode = iota + 1
	// UserNamespace is like Namespace, but works without root, inside a user namespace. Files of
	// other users appear to belong to nobody.
	UserNamespace
	// Subreaper makes orphans the supervisor's children, and the supervisor kills its descendants
	// until none is left. A hostile command of the same user can kill its supervisor; in the modes
	// with namespaces it cannot.
	Subreaper
	// Runtime is a Subreaper for a container runtime such as runc, whose containers' processes are
	// supervised like its own. It is the only mode in which processes may gain privileges, as far as
	// the container allows. It is not for a job's own commands.
	Runtime
	// ProcessGroup works on every Unix: the command gets a process group in its supervisor's session,
	// and the supervisor kills all other processes of that session. A process that starts a session
	// of its own, as daemons do, is left behind.
	ProcessGroup
	// JobObject is the mode of Windows, which needs no supervisor: the kernel ends all processes of a
	// job object when the caller says so, or dies.
	JobObject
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
	case ProcessGroup:
		return "process group"
	case JobObject:
		return "job object"
	default:
		return fmt.Sprintf("mode %d", int(m))
	}
}

// HasNamespaces reports whether commands have their own /proc, and whether Command.Hide works.
func (m Mode) HasNamespaces() bool { return m == Namespace || m == UserNamespace }

// CheckComplete returns an error that says how a process can outlive its command in this mode, or
// nil if no process can.
func (m Mode) CheckComplete() error {
	if m == ProcessGroup {
		return errors.New("a process that starts its own session, as daemons do, outlives its job")
	}
	return nil
}
