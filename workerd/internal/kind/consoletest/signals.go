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

// checkUserSignals checks that a process gets the signal that its user has sent, and no other
// signal while it handles that one.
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

// CheckGuestChildSignal checks that the programs which a guest has started get the guest's signal
// too. Otherwise they would only see their input end.
func (k Kind) CheckGuestChildSignal(t *testing.T) {
	const script = `trap : INT; sh -c 'trap "echo interrupted; exit" INT; echo ready; while :; do sleep 0.05; done'; :`
	u := NewUser(t, false).Join(k.startScript(NewUser(t, false), "read line"), "/bin/sh", "-c", script)
	u.Await("ready")
	u.stopWith(syscall.SIGINT)
	u.Await("interrupted")
	u.wantCancelled()
}

// checkSecondInterrupt checks that a process which ignores Ctrl-C keeps running until its user
// interrupts again.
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

// checkEditorAtStop checks that stopping a job does not wait out the grace period for a program,
// such as an editor, that restores the terminal after its shell has ended.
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

// stopState tracks how a user stops their process: which signal they sent, whether it was
// delivered, and whether they insist.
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
