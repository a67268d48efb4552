//go:build unix

package tty

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/charmbracelet/x/term"
	"golang.org/x/sys/unix"
)

const defaultType = "dumb"

func enableSequences(*os.File) (restore func()) { return func() {} }

// notifyChanges returns a function that waits until the terminal's size may have changed. That
// function reports whether this process was stopped and continued meanwhile.
func notifyChanges() (await func(context.Context) (wasStopped bool), stop func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGWINCH, syscall.SIGCONT)
	return func(ctx context.Context) bool {
		select {
		case s := <-signals:
			return s == syscall.SIGCONT
		case <-ctx.Done():
			return false
		}
	}, func() { signal.Stop(signals) }
}

// isRawState reports whether a terminal passes all keys and output on as they are.
func isRawState(s *term.State) bool {
	return s.Lflag&(unix.ICANON|unix.ECHO|unix.ISIG|unix.IEXTEN) == 0 && s.Iflag&(unix.ICRNL|unix.IXON) == 0 && s.Oflag&unix.OPOST == 0
}

// announceResize makes WatchSize read the size again.
func announceResize() { _ = syscall.Kill(os.Getpid(), syscall.SIGWINCH) } // cannot fail for this process

// IsBackground reports whether using the terminal would stop this process.
func IsBackground(f *os.File) bool {
	foreground, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP)
	own, _ := unix.Getpgid(0) // cannot fail for this process
	// The ioctl writes only 32 bits, which are the upper half of the int on big-endian CPUs.
	return err == nil && int32(foreground) != int32(own) && int32(int64(foreground)>>32) != int32(own)
}

// stopTimeout is how long to wait for SIGTSTP to take effect. The kernel ignores that signal in a
// process group that no shell could continue.
const stopTimeout = 500 * time.Millisecond

// stopOwnGroup stops this process's group with SIGTSTP, and returns when the group has been
// continued.
func stopOwnGroup() {
	continued := make(chan os.Signal, 1)
	signal.Notify(continued, syscall.SIGCONT)
	defer signal.Stop(continued)
	// The signal always reaches this process, but possibly on another thread, so wait below.
	_ = syscall.Kill(0, syscall.SIGTSTP)
	select {
	case <-continued:
	case <-time.After(stopTimeout):
	}
}

// NewSharedReader reads lines from a terminal that other programs may also be reading. It does not
// read while:
//   - this process is in the background,
//   - a program such as a pager has turned off line editing, or
//   - another command of the pipeline has turned off the echo to ask for a password.
//
// Outside a pipeline, a password prompt is meant for this process, so it keeps reading.
func NewSharedReader(f *os.File, isInPipeline bool) io.Reader {
	return &gatedReader{file: f, isOpen: func() bool {
		state, err := term.GetState(f.Fd())
		if err != nil {
			return true
		}
		isOthersPassword := isInPipeline && state.Lflag&unix.ECHO == 0
		return state.Lflag&unix.ICANON != 0 && !isOthersPassword && !IsBackground(f)
	}}
}

// gatePollInterval is how often a gatedReader checks whether it may read. It has to poll, because
// no signal tells a running process that it has moved to the foreground.
const gatePollInterval = 100 * time.Millisecond

func (r *gatedReader) Read(p []byte) (int, error) {
	for {
		if !r.isOpen() {
			time.Sleep(gatePollInterval)
			continue
		}
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(r.file.Fd()), Events: unix.POLLIN}}, int(gatePollInterval.Milliseconds()))
		if err != unix.EINTR && ready != 0 && r.isOpen() {
			return r.file.Read(p)
		}
	}
}
