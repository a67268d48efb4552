//go:build unix

package supervise

import (
	"syscall"
	"time"
)

// shutdownDelay is how much later than a command its supervisor may get the SIGTERM of a shutdown.
const shutdownDelay = 250 * time.Millisecond

// isShuttingDown reports whether the supervisor has got SIGTERM. Call it when the command has ended.
// The exit is no evidence, since anybody may have sent the command that signal, but it can be a
// reason to wait a moment.
func (j *job) isShuttingDown(exit Exit) bool {
	if j.hasGotTerm || len(j.term) > 0 {
		return true
	}
	if exit.Stopped || (exit.Signal != syscall.SIGTERM && exit.Code != 128+int(syscall.SIGTERM)) {
		return false
	}
	select {
	case <-j.term:
		return true
	case <-time.After(shutdownDelay):
		return false
	}
}
