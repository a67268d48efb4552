//go:build unix && !linux

package supervise

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

const receiveFlags = 0

// executable is the path of this program, looked up at startup, before an upgrade can move the
// file. After an upgrade, new supervisors run the new release. If the path is unknown, starting a
// supervisor fails.
var executable, _ = os.Executable()

// processAttributes returns the attributes of the supervisor process. It learns of our death from the
// closed control socket.
func (Mode) processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

func killWithParent(attr *syscall.SysProcAttr) *syscall.SysProcAttr { return attr }

func newSocketPair() ([2]int, error) {
	syscall.ForkLock.RLock() // macOS cannot set close-on-exec atomically, so keep forks out
	defer syscall.ForkLock.RUnlock()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err == nil {
		unix.CloseOnExec(pair[0])
		unix.CloseOnExec(pair[1])
	}
	return pair, err
}

// prepareProcess sets up what commands inherit from this process.
func (s *supervisor) prepareProcess() error {
	const inherited = 1024 // enough for descriptors that the caller inherited; its own are closed on exec
	for fd := fdControl; fd < inherited; fd++ {
		unix.CloseOnExec(fd)
	}
	if s.mode != ProcessGroup {
		if err := becomeReaper(); err != nil {
			return fmt.Errorf("become subreaper: %w", err)
		}
	}
	preallocateThreads()
	syscall.Umask(0o022)
	if err := unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{}); err != nil {
		return fmt.Errorf("forbid core dumps: %w", err)
	}
	return nil
}

// resetIgnoredSignals stops ignoring signals that the caller ignored, because commands would
// inherit that.
func resetIgnoredSignals() { signal.Notify(make(chan os.Signal, 1)) }

// hideAll is never called: no mode has namespaces here.
func hideAll(_, _ []string, _ Alias) (show func() error, err error) {
	return func() error { return nil }, errors.ErrUnsupported
}

func (o startOrder) forkInCgroup(path string, attr *syscall.ProcAttr) (pid int, err error) {
	return syscall.ForkExec(path, o.Argv, attr)
}

// hasACL reports false: only modes are checked.
func hasACL(string) bool { return false }

// isZombie reports false: init collects orphans at once.
func isZombie(int) bool { return false }

// takesSignal reports false, because this system cannot tell whether a process ignores a signal. So
// the rest of a group gets SIGTERM when its leader has ended.
func takesSignal(int, syscall.Signal) bool { return false }

// listPossibleProcesses returns every number that a process other than init can have.
func listPossibleProcesses() (pids []int) {
	const maxPID = 99999
	for pid := 2; pid <= maxPID; pid++ {
		pids = append(pids, pid)
	}
	return pids
}

func (*supervisor) runInView(startOrder, []int) report {
	return report{Broken: "only Linux can give a command its own mounts or network"}
}

// enableUTF8 does nothing, because not all of these systems have a UTF-8 mode for terminals.
func enableUTF8(int) error { return nil }
