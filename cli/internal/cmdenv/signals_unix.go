//go:build unix

package cmdenv

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// DieOfInterrupt ends this process by sending SIGINT to it or to its process group. It returns only
// if the signal is ignored.
func DieOfInterrupt(target interruptTarget) {
	pid := os.Getpid()
	if target == InterruptGroup {
		pid = 0
	}
	signal.Reset(syscall.SIGINT)
	if !signal.Ignored(syscall.SIGINT) && syscall.Kill(pid, syscall.SIGINT) == nil {
		time.Sleep(time.Second) // wait to die: the signal may be delivered to another thread
	}
}

// AwaitPendingSignals waits until the signals that this process has received so far have reached
// their channels.
func AwaitPendingSignals() {
	awaitOwnSignal() // the kernel has now given each earlier signal to a thread
	if awaitSignalHandlers() {
		awaitOwnSignal() // Go has now passed on what those threads got
	}
}

// awaitOwnSignal sends this process SIGWINCH, and waits for it. That signal is harmless and has a high
// number, so both the kernel and Go deliver it after the others that they have queued.
func awaitOwnSignal() {
	last := make(chan os.Signal, 1)
	signal.Notify(last, syscall.SIGWINCH)
	defer signal.Stop(last)
	if syscall.Kill(os.Getpid(), syscall.SIGWINCH) != nil {
		return
	}
	select {
	case <-last:
	case <-time.After(time.Second): // give up if SIGWINCH is blocked
	}
}
