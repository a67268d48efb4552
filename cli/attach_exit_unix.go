//go:build unix

package cli

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// dieOfInterrupt returns only if the signal is ignored.
func dieOfInterrupt(target interruptTarget) {
	pid := os.Getpid()
	if target == interruptGroup {
		pid = 0
	}
	signal.Reset(syscall.SIGINT)
	if !signal.Ignored(syscall.SIGINT) && syscall.Kill(pid, syscall.SIGINT) == nil {
		time.Sleep(time.Second) // another thread may take the signal
	}
}
