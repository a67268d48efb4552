//go:build linux

package supervise

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
)

// closeOnExec keeps all files but 0, 1 and 2 from the command, including those that the
// caller inherited.
func closeOnExec() error {
	err := unix.CloseRange(3, ^uint(0)>>1, unix.CLOSE_RANGE_CLOEXEC)
	if err == nil {
		return nil
	}
	entries, err := os.ReadDir("/proc/self/fd") // fallback for Linux before 5.11
	if err != nil {
		return err
	}
	for _, e := range entries {
		if fd, err := strconv.Atoi(e.Name()); err == nil && fd > 2 {
			unix.CloseOnExec(fd)
		}
	}
	return nil
}

// prepareProcess sets up what commands inherit from this process.
func (s *supervisor) prepareProcess() error {
	if err := closeOnExec(); err != nil {
		return fmt.Errorf("close inherited files: %w", err)
	}
	if s.mode.HasNamespaces() {
		if err := isolateMounts(); err != nil {
			return err
		}
	} else if s.mode == ProcessGroup {
		preallocateThreads()
	} else {
		if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
			return fmt.Errorf("become subreaper: %w", err)
		}
		preallocateThreads()
	}
	if err := s.restrictThread(); err != nil {
		return err
	}
	syscall.Umask(0o022)
	if err := forbidCoreDumps(); err != nil {
		return fmt.Errorf("forbid core dumps: %w", err)
	}
	oomscore.Open()
	// A command of the same user must not trace its supervisor.
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("forbid tracing: %w", err)
	}
	return nil
}

// restrictThread sets up what commands inherit from the thread that starts them.
func (s *supervisor) restrictThread() error {
	if s.mode == UserNamespace {
		if err := keepCapabilities(); err != nil {
			return fmt.Errorf("keep capabilities from commands: %w", err)
		}
	}
	if s.mode != Runtime {
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			return fmt.Errorf("forbid new privileges: %w", err)
		}
	}
	return nil
}

// forbidCoreDumps prevents core dumps, which would contain secrets. With a limit of 0, the kernel
// would still pipe them to a collector; 1 prevents that too.
func forbidCoreDumps() error {
	err := unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{Cur: 1, Max: 1})
	if errors.Is(err, unix.EPERM) { // the hard limit is 0, and this process may not raise it
		return unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{})
	}
	return err
}

// keepCapabilities keeps this thread's capabilities for mounts, but not for commands:
// without ambient and inheritable ones, exec drops them for users other than root.
func keepCapabilities() error {
	head := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var caps [2]unix.CapUserData
	if err := unix.Capget(&head, &caps[0]); err != nil {
		return err
	}
	caps[0].Inheritable, caps[1].Inheritable = 0, 0
	return errors.Join(
		unix.Prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0),
		unix.Capset(&head, &caps[0]),
	)
}
