//go:build linux

package buildlog

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// serviceWithHistory returns the log service of a new one-node cluster, after history has run on
// that cluster.
func serviceWithHistory(t *testing.T, history func(*cluster)) *Service {
	c := newCluster(t, "old")
	c.createPoolAndWorker(nil)
	history(c)
	return c.node("old").Service
}

// A reader of a complete log skips a holder whose state lags, and never sees that holder's outdated
// answer.
func TestReadPassesALaggingHolderOver(t *testing.T) {
	t.Parallel()
	for name, history := range map[string]func(*cluster){
		"before the submit": func(*cluster) {},
		"before the lease":  func(c *cluster) { c.submitWaitingJob() },
		"before completion": func(c *cluster) { c.startJob() },
		"a deposed leader":  func(c *cluster) { c.makeLeader("old"); c.startJob() },
	} {
		t.Run(name, func(t *testing.T) {
			c, w := startCluster(t, "n1", "n2", "n3")
			l, id := w.beginLog()
			writeLog(t, l, "kept\n")
			endLog(t, l)
			log := c.awaitCompleteLog(id)
			var got string
			var last *pb.LogData
			r := &reader{Service: c.start("n4", t.TempDir()).Service, job: fsm.JobID(id.Job), attempt: 1, lease: id.Lease}
			r.to = func(d *pb.LogData) error { got, last = got+string(d.Data), d; return nil }
			c.node(r.orderSources(log)[0]).behind.Store(serviceWithHistory(t, history))
			if _, err := r.readFromHolders(t.Context(), log); err != nil || got != "kept\n" || !last.GetComplete() {
				t.Errorf("the reader got %q, then %v and %v", got, last, err)
			}
		})
	}
}

// A new leader may apply a job or its lease later than its follower does, especially after a
// restart. Readers must not be told that the job is waiting, or that it does not exist.
func TestLaggingLeaderDoesNotDenyAnAttempt(t *testing.T) {
	t.Parallel()
	testenv.Slow(t, "takes seconds")
	for name, history := range map[string]func(*cluster){
		"before the job":   func(*cluster) {},
		"before the lease": func(c *cluster) { c.submitWaitingJob() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, w := startCluster(t, "n1", "n2", "n3")
			_, id := w.beginLog()
			c.node("n1").behind.Store(serviceWithHistory(t, history))
			if _, last, err := c.node("n2").read(t.Context(), readRequest(id)); last != nil || refusalKind(err) != "unavailable" {
				t.Errorf("the reader got %v and %v, want an error after which it tries again", last, err)
			}
		})
	}
}
