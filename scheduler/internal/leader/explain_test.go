package leader

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// The lease of a silent worker expires exactly when the explanation said it would.
func TestExplainPredictsLeaseExpiry(t *testing.T) {
	t.Parallel()
	t.Run("one of many", func(t *testing.T) {
		w := newTrackerFixture()
		a, b := w.addWorker("a", 2, true), w.addWorker("b", 8, true)
		w.runUntil(6*time.Second, b)
		if got := w.explainDeadline(a, w.now); got != "the worker has not been heard for 6s; its lease holds for another 4s" {
			t.Error(got)
		}
		if _, at := w.runUntil(time.Minute, b); len(at) != 1 || at[0] != 10*time.Second {
			t.Errorf("given up at %v", at)
		}
	})
	t.Run("after an election", func(t *testing.T) {
		w := newTrackerFixture()
		a, b := w.addWorker("a", 1, false), w.addWorker("b", 8, true)
		w.runUntil(6*time.Second, b)
		if got := w.explainDeadline(a, w.now); got != "the worker has not been heard in the 6s since the last election; its lease holds for another 5s" {
			t.Error(got)
		}
		if _, at := w.runUntil(time.Minute, b); len(at) != 1 || at[0] != 11*time.Second {
			t.Errorf("given up at %v", at)
		}
	})
	t.Run("many at once", func(t *testing.T) {
		w := newTrackerFixture()
		a := w.addWorker("a", 4, true)
		w.runUntil(6 * time.Second)
		if got := w.explainDeadline(a, w.now); !strings.HasSuffix(got, "holds for another 4s, and then for 10s more if as many workers stay silent") {
			t.Error(got)
		}
		w.runUntil(12 * time.Second)
		if got := w.explainDeadline(a, w.now); !strings.HasSuffix(got, "has not been heard for 12s; its lease holds for another 8s") {
			t.Error(got)
		}
		w.runUntil(20*time.Second - interval)
		if len(a.leases) == 0 {
			t.Error("given up early")
		}
		w.now = 20 * time.Second // just before the leader's next check
		if got := w.explainDeadline(a, w.now); !strings.HasSuffix(got, "its lease is about to expire") {
			t.Error(got)
		}
		if v := w.checkSilence(w.now, interval); len(v.expired) != 1 {
			t.Errorf("not given up: %+v", v)
		}
	})
}

func TestExplainUnreportedLease(t *testing.T) {
	t.Parallel()
	w := newTrackerFixture()
	a := w.addWorker("a", 0, true)
	a.leases[7] = false
	a.recordReportedLeases(nil, 0)
	if got := w.explainUnreported(a, 7, w.heartbeatInterval); got != nil {
		t.Errorf("the grant may be under way, but: %q", got)
	}
	want := "the worker does not report the job; its lease holds for another 14s"
	if got := w.explainUnreported(a, 7, 6*time.Second); len(got) != 1 || got[0] != want {
		t.Errorf("it says %q", got)
	}
}

func TestExplainWaitForServer(t *testing.T) {
	c := newMovingCluster(t, 1)
	w := c.connectWithAllFeatures("w", 2)
	for want, spec := range map[string]*pb.JobSpec{
		"it waits for a git server or a registry, and moves once a suitable worker is free":          {},
		"it waits for a git server or a registry, and stays because its directory is on this worker": {Workspace: &pb.Workspace{}},
	} {
		id := c.submit(spec)
		w.offerMoves(w.awaitGrant().Lease)
		if _, _, details, err := c.explain(id); err != nil || !slices.Contains(details, want) {
			t.Errorf("it says %q, %v, want %q", details, err, want)
		}
	}
}

// Callers that poll for why jobs wait share one scan of the workers. The scan is repeated only if a
// caller asks for newer data.
func TestWhySharesOneWorkerScan(t *testing.T) {
	t.Parallel()
	c := newCluster(t, Config{LeaseTTL: time.Hour})
	id := c.submit(&pb.JobSpec{})
	c.awaitLoopRound()
	expect := func(since time.Time, want string) {
		t.Helper()
		if _, why, err := c.leader.Why(id, since); err != nil || why != want {
			t.Errorf("it says %q, %v, want %q", why, err, want)
		}
	}
	const before, after = "no worker of the pool is connected", `the only suitable worker, "w", is not ready: no room`
	first := time.Now()
	expect(first, before)
	h := workerHello("w", 1)
	h.Status = &pb.WorkerStatus{Why: "no room"}
	c.connect(h)
	c.awaitLoopRound()
	expect(first, before)
	expect(time.Now(), after)
	expect(first, after)
	if _, why, _, err := c.explain(id); err != nil || why != after {
		t.Errorf("explained as %q, %v", why, err)
	}
}
