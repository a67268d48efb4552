//go:build linux

package buildlog

import (
	"crypto/sha256"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/leader"
	"github.com/weirbuild/weir/workerd/spool"
)

// endedJob starts a job and ends its attempt with the given outcome, without a log.
func (c *cluster) endedJob(kind pb.OutcomeKind) spool.ID {
	id := c.startJob()
	c.finishAttempt(id, kind)
	return id
}

func TestArrivalEndsOnlyTheLogsOfUnseenLeases(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, "n1", "n2", "n3")
	seen := c.endedJob(pb.OutcomeKind_OUTCOME_WORKER_RESTARTED)
	ran, running, disowned := c.endedJob(pb.OutcomeKind_OUTCOME_SUCCEEDED), c.startJob(), c.startJob()
	unseen := c.endedJob(pb.OutcomeKind_OUTCOME_WORKER_RESTARTED)
	key := sha256.Sum256([]byte(instanceKey))
	arrival := leader.Arrival{
		Holder:       &pb.Holder{Pool: "p", Worker: "w", KeySha256: key[:]},
		HighestLease: fsm.LeaseID(seen.Lease), Disowned: []fsm.LeaseID{fsm.LeaseID(disowned.Lease)},
	}
	c.store.View(func(st *fsm.State) { arrival.At = st.Now() })
	c.node(c.leaderID()).NoteArrival(arrival)
	for _, id := range []spool.ID{disowned, unseen} {
		c.awaitCompleteLog(id)
		for _, n := range c.runningNodes() {
			n.readComplete(fsm.JobID(id.Job), 1, "")
		}
	}
	for _, id := range []spool.ID{seen, ran, running} {
		if log := c.logInfo(id); log != nil {
			t.Errorf("job %d: %v", id.Job, log)
		}
	}
}

// The leader that saw the worker reconnect is gone. The next leader learns from the worker's offers
// which leases the worker never saw.
func TestOffersEndTheLogOfAnUnseenLease(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	w.stop()
	spooled, kept := w.beginLog()
	writeLog(t, spooled, "kept\n")
	endLog(t, spooled)
	c.finishAttempt(kept, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED)
	unseen := c.endedJob(pb.OutcomeKind_OUTCOME_WORKER_RESTARTED)
	w.beginLog()
	c.startShipping(w.spool)
	for id, want := range map[spool.ID]string{kept: "kept\n", unseen: ""} {
		c.awaitCompleteLog(id)
		c.node("n2").readComplete(fsm.JobID(id.Job), 1, want)
	}
}
