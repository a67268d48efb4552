package consoletest

import (
	"io"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/supervise"
)

// slowWriter is slow with every write.
type slowWriter struct{ io.Writer }

func (w slowWriter) Write(p []byte) (int, error) {
	time.Sleep(20 * time.Millisecond)
	return w.Writer.Write(p)
}

// endlessLeftover is a script that exits with 0. Only then does its background process begin to write.
const endlessLeftover = `trap '' INT HUP; ` + afterExit + `exec yes) &`

// newSlowUser returns a user who reads so slowly that the grace period of endlessLeftover never
// runs out.
func newSlowUser(t *testing.T, hasTerminal bool) *User {
	u := NewUser(t, hasTerminal)
	u.Console.Stdout = slowWriter{&u.Stdout}
	return u
}

// checkStopDuringLeftovers checks that a process does not count as successful if it is stopped
// while its leftovers still run.
func (k Kind) checkStopDuringLeftovers(t *testing.T) {
	job := k.startScript(newSlowUser(t, false), endlessLeftover)
	job.Await("y")
	job.stop()
	job.wantCancelled()

	job = k.startScript(NewUser(t, false), "read line")
	guest := newSlowUser(t, false).Join(job, "/bin/sh", "-c", endlessLeftover)
	guest.Await("y")
	job.stop()
	guest.wantCancelled()
}

// checkInterruptDuringLeftovers checks that Ctrl-C ends the wait for leftover processes even if
// they ignore it, and that the user is told.
func (k Kind) checkInterruptDuringLeftovers(t *testing.T) {
	for _, isGuest := range []bool{false, true} {
		u := newSlowUser(t, true)
		notices := &screen{}
		u.Console.Notice = func(line string) { _, _ = io.WriteString(notices, line) }
		if isGuest {
			u.Join(k.startScript(NewUser(t, false), "read line"), "/bin/sh", "-c", endlessLeftover)
		} else {
			k.startScript(u, endlessLeftover)
		}
		u.Await("y")
		testenv.WaitUntil(t, "Ctrl-C has ended the process", func() bool {
			// Repeat Ctrl-C, since weir may not know yet that the script has exited.
			_, _ = io.WriteString(u.keys, "\x03") // the write fails once the process has ended
			return u.hasEnded()
		})
		if o := u.Wait(); o.GetKind() != pb.OutcomeKind_OUTCOME_FAILED || notices.String() != supervise.InterruptNotice {
			t.Errorf("as a guest: %v; outcome %v, notices %q", isGuest, o, notices)
		}
	}
}
