//go:build unix

package cmdenv

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// DieOfInterrupt returns only if the signal is ignored.
func DieOfInterrupt(target interruptTarget) {
	pid := os.Getpid()
	if target == InterruptGroup {
		pid = 0
	}
	signal.Reset(syscall.SIGINT)
	if !signal.Ignored(syscall.SIGINT) && syscall.Kill(pid, syscall.SIGINT) == nil {
		time.Sleep(time.Second) // another thread may take the signal
	}
}

// AwaitPendingSignals returns when the signals that this process has got so far are in their channels. It sends itself
// a harmless one with a higher number, which both the kernel and Go deliver after them.
func AwaitPendingSignals() {
	last := make(chan os.Signal, 1)
	signal.Notify(last, syscall.SIGWINCH)
	defer signal.Stop(last)
	if syscall.Kill(os.Getpid(), syscall.SIGWINCH) != nil {
		return
	}
	select {
	case <-last:
	case <-time.After(time.Second): // it is blocked
	}
}
