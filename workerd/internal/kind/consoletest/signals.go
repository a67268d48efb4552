package consoletest

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/supervise"
)

// checkUserSignals: a process gets the signal that its user has sent, and no other while it acts on that.
func (k Kind) checkUserSignals(t *testing.T) {
	// The outer shell dies at once, and the background process ignores the signal.
	const script = `sleep 1000 & sh -c 'trap "sleep 0.3; echo summary; exit" INT; echo ready; while :; do sleep 0.05; done'; :`
	k.runAsJobAndGuest(t, false, script, func(u *User, _ *screen) {
		u.Await("ready")
		u.stopWith(syscall.SIGINT)
		u.Await("summary")
		u.wantCancelled()
		if !u.wasSignalled.Load() {
			t.Error("the signal was not reported")
		}
	})
}

// CheckGuestChildSignal: the programs that a guest has started get its signal too. Otherwise they would only see their input end.
func (k Kind) CheckGuestChildSignal(t *testing.T) {
	const script = `trap : INT; sh -c 'trap "echo interrupted; exit" INT; echo ready; while :; do sleep 0.05; done'; :`
	u := NewUser(t, false).Join(k.startScript(NewUser(t, false), "read line"), "/bin/sh", "-c", script)
	u.Await("ready")
	u.stopWith(syscall.SIGINT)
	u.Await("interrupted")
	u.wantCancelled()
}

// checkSecondInterrupt: a process that ignores Ctrl-C goes on until its user insists.
func (k Kind) checkSecondInterrupt(t *testing.T) {
	const script = `trap '' INT; trap 'echo ended; exit' TERM HUP; echo ready; read line; echo got $line; while :; do sleep 0.05; done`
	k.runAsJobAndGuest(t, false, script, func(u *User, _ *screen) {
		u.Await("ready")
		u.stopWith(syscall.SIGINT)
		testenv.WaitUntil(t, "the signal is reported", u.wasSignalled.Load)
		u.Type("more\n")
		u.Await("got more")
		close(u.hurry)
		u.Await("ended")
		u.wantCancelled()
	})
}

// checkEditorAtStop: a program that restores the terminal when its shell has ended must not wait to be killed.
func (k Kind) checkEditorAtStop(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGHUP, 0} {
		testenv.CheckFastestTry(t, fmt.Sprintf("the stop with signal %d", signal), supervise.DefaultGrace, func() time.Duration {
			u := NewUser(t, true).Start(k.Executor, k.NewTask("/bin/sh", "-i"))
			u.Type(`sh -c 'trap "" HUP; trap "stty sane; exit" TERM; kill -TSTP $$; while :; do sleep 0.05; done'` + "\n")
			u.Await("Stopped")
			begun := time.Now()
			u.stopWith(signal)
			u.wantCancelled()
			return time.Since(begun)
		})
	}
}

// stopState is what a user knows of stopping their process.
type stopState struct {
	signal       atomic.Int32
	wasSignalled atomic.Bool
	hurry        chan struct{}
}

func (s *stopState) getSignal() syscall.Signal { return syscall.Signal(s.signal.Load()) }

func (u *User) stopWith(signal syscall.Signal) {
	u.signal.Store(int32(signal))
	u.stop()
}
