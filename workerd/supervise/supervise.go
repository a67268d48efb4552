package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weirbuild/weir/workerd/internal/process/proclist"
	"github.com/weirbuild/weir/workerd/internal/process/usage"
)

// DefaultGrace is the default time between SIGTERM and SIGKILL.
const DefaultGrace = 10 * time.Second

// Command describes a command to run.
type Command struct {
	Argv []string // Argv[0] is looked up in Env's PATH when it holds no slash
	Env  []string // the complete environment: nothing is inherited
	Dir  string   // absolute
	User *User    // nil: the caller's own
	// Stdin is read by the command; nil means /dev/null. The caller closes it.
	Stdin *os.File
	// Result becomes the command's file descriptor 3, for writing; nil: it has none. The
	// caller makes it with OutputPipe, and closes it. Windows has no such thing.
	Result *os.File
	// Streams replaces Stdin and Run's writer; nil: the command uses those.
	Streams *Streams
	// ServeGuests is called in another goroutine, and may start second processes with run. Its context
	// ends with the command, and Run waits for it to return. It may be nil.
	ServeGuests func(ctx context.Context, run RunGuest)

	// Grace returns the time between SIGTERM and SIGKILL, depending on the cause of the
	// context's end; 0 kills at once. Nil means DefaultGrace.
	Grace func(cause error) time.Duration
	// BeforeStop is called when the context has ended, before the command is told. list returns the
	// command's processes. It may be nil.
	BeforeStop func(list func() []proclist.Process)
	// Kill ends a grace period early when it is closed. May be nil.
	Kill <-chan struct{}

	// Hide lists directories that look empty to the command. Keep lists direct
	// subdirectories that stay visible. Modes without their own mounts ignore both (see
	// Mode.HasNamespaces).
	Hide []string
	Keep []string
	// Alias shows a directory of Keep under a second name. Modes without their own mounts ignore it.
	Alias Alias
	// View gives the command mounts and namespaces of its own. Modes without their own mounts
	// refuse a view, except that Runtime accepts one with only Network and Is32Bit.
	View View

	// Group is the cgroup that the command starts in (see package cgroup); empty: the
	// caller's. It requires root.
	Group string
	// OOMScore is the command's oom_score_adj on Linux (see package oomscore); nil: the ordinary one.
	OOMScore *OOMScore

	// Meter gets the command's peak memory and CPU time, where the system tells them. It may be nil.
	Meter *usage.Meter
	// MemoryGroup is the cgroup of the command's processes, for a better measurement; empty: it has none of its own.
	MemoryGroup string

	// PIDFile is for a command, such as runc, that only starts the real process and exits with 0.
	// It names the file to which the command writes the real process's pid. Run then reports that
	// process's exit status. If it is empty, Argv is the real process. It does not work with
	// ProcessGroup and JobObject.
	PIDFile string

	probe bool // only test whether the mode works
}

// Alias makes the directory Dir also visible at Path, which has the same parent directory.
type Alias struct{ Dir, Path string }

// Exit says how a command's first process ended.
type Exit struct {
	Code    int            // exit code; -1 if a signal ended it
	Signal  syscall.Signal // 0 when it exited
	Stopped bool           // the caller stopped it
	// HadLeftovers is true if weir had to wait for other processes in the session of the process in
	// Command.PIDFile. See Streams.Notice.
	HadLeftovers bool
}

func (e Exit) String() string {
	if e.Signal != 0 {
		return "killed by " + e.SignalName()
	}
	if uint32(e.Code) >= 1<<31 { // on Windows, a status such as 0xC0000005, an access violation
		return fmt.Sprintf("exited with code 0x%X", uint32(e.Code))
	}
	return fmt.Sprintf("exited with code %d", e.Code)
}

// SignalName returns the signal's name, such as SIGKILL; empty if the command exited.
func (e Exit) SignalName() string {
	switch {
	case e.Signal == 0:
		return ""
	case signalName(e.Signal) == "":
		return fmt.Sprintf("signal %d", int(e.Signal)) // a real-time signal, which has no name
	default:
		return signalName(e.Signal)
	}
}

// Ok reports whether the command exited with 0.
func (e Exit) Ok() bool { return e.Code == 0 && e.Signal == 0 }

// StartError means that the command does not exist or is not a program. The command is at
// fault, not the machine.
type StartError struct {
	Argv0 string
	Errno syscall.Errno
	Why   string
}

func (e *StartError) Error() string { return fmt.Sprintf("start %q: %s", e.Argv0, e.Why) }

func (e *StartError) Unwrap() error { return e.Errno }

// Code returns the exit code that a shell would use: 127 if the program does not exist,
// 126 if it cannot be run.
func (e *StartError) Code() int {
	if e.Errno == syscall.ENOENT {
		return 127
	}
	return 126
}

func (c Command) validate() error {
	if !mainCalled.Load() {
		return errors.New("run a command: this program's main does not call supervise.Main first")
	}
	if len(c.Argv) == 0 || c.Argv[0] == "" {
		return errors.New("run a command: it has no program name")
	}
	if !filepath.IsAbs(c.Dir) {
		return fmt.Errorf("run %q: working directory %q is not absolute", c.Argv[0], c.Dir)
	}
	for _, s := range append(c.Argv[:len(c.Argv):len(c.Argv)], c.Env...) {
		if strings.ContainsRune(s, 0) {
			return fmt.Errorf("run %q: an argument or variable contains a zero byte", c.Argv[0])
		}
	}
	return nil
}

func (c Command) gracePeriod(cause error) time.Duration {
	if c.Grace == nil {
		return DefaultGrace
	}
	return c.Grace(cause)
}

// mainCalled is true if this program calls Main, and can thus start supervisors.
var mainCalled atomic.Bool

// lookUpEnv returns the last value of a variable in env.
func lookUpEnv(env []string, name string) (value string) {
	for _, kv := range env {
		if k, v, _ := strings.Cut(kv, "="); k == name || (runtime.GOOS == "windows" && strings.EqualFold(k, name)) {
			value = v
		}
	}
	return value
}

// User is the user that a command runs as. Only root can choose a different user.
type User struct {
	Name   string
	UID    uint32
	GID    uint32
	Groups []uint32
}

// OOMScore is an oom_score_adj. It is a struct because gob would send a pointer to 0 as nil.
type OOMScore struct{ Value int }
