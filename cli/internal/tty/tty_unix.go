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

// notifyChanges returns a function that waits until the size may have changed. It reports whether this process
// was stopped meanwhile.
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

// IsBackground reports whether using the terminal would stop this process.
func IsBackground(f *os.File) bool {
	foreground, err := unix.IoctlGetInt(int(f.Fd()), unix.TIOCGPGRP)
	own, _ := unix.Getpgid(0) // cannot fail for this process
	// The system fills in 32 bits, which are the upper ones on some processors.
	return err == nil && int32(foreground) != int32(own) && int32(int64(foreground)>>32) != int32(own)
}

// sharedPollInterval is how often a terminal that another program uses is looked at again.
const sharedPollInterval = 100 * time.Millisecond

// Shared reads lines from a terminal that other programs may want: it leaves the keys alone while this
// process is in the background, or a program such as a pager has switched off line editing.
func Shared(f *os.File) io.Reader { return sharedReader{f} }

type sharedReader struct{ file *os.File }

func (r sharedReader) Read(p []byte) (int, error) {
	for {
		_, err := unix.Poll([]unix.PollFd{{Fd: int32(r.file.Fd()), Events: unix.POLLIN}}, -1)
		if err == unix.EINTR {
			continue
		}
		if state, err := term.GetState(r.file.Fd()); err != nil || state.Lflag&unix.ICANON != 0 && !IsBackground(r.file) {
			return r.file.Read(p)
		}
		time.Sleep(sharedPollInterval)
	}
}
