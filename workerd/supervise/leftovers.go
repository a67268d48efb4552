//go:build unix

package supervise

import (
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/proclist"
)

// awaitLeftovers gives the processes that have outlived the first one LeftoverGrace to end, unless the
// command is stopped. It returns the names of those that are left then.
func (j *job) awaitLeftovers() []string {
	if j.command.PIDFile != "" { // a process in a container, whose process 1 adopts the orphans
		session := readPIDFile(j.command.PIDFile)
		if session <= 1 {
			return nil
		}
		defer killSession(session)
		return awaitSession(session)
	}
	for graceOver := time.After(LeftoverGrace); ; {
		select {
		case <-j.allExited:
			return nil
		case <-j.term:
			return nil
		case o := <-j.orders:
			if o.Guest == nil { // a stop, or the caller is gone
				return nil
			}
			j.startGuest(o) // which refuses it
		case <-graceOver:
			pids := j.listOrphans()
			for i := 0; i < len(pids) && j.mode != ProcessGroup; i++ {
				pids = append(pids, listChildren(pids[i])...)
			}
			return proclist.ListNames(pids)
		}
	}
}

// awaitSession waits at most LeftoverGrace until a session is empty, and returns the names of those left.
func awaitSession(session int) []string {
	backoff := retry.Backoff{Min: time.Millisecond, Max: 50 * time.Millisecond}
	for deadline := time.Now().Add(LeftoverGrace); ; time.Sleep(backoff.Next()) {
		switch pids := listSession(session); {
		case len(pids) == 0:
			return nil
		case time.Now().After(deadline):
			return proclist.ListNames(pids)
		}
	}
}
