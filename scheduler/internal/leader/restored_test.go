package leader

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// After a restore from a backup, workers know leases that the cluster never granted. New leases must
// have higher numbers, and builds with unknown leases must be stopped.
func TestLeaseNumbersAreNewAfterRestore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	h := workerHello("w", 2)
	h.HighestLease, h.Running = 1234, []*pb.RunningAttempt{{Lease: 1200}}
	w := c.connect(h)
	if s := w.awaitStop(); s.Lease != 1200 || s.Reason != pb.StopReason_STOP_FENCED {
		t.Errorf("stop: %v", s)
	}
	c.submit(&pb.JobSpec{})
	g := w.awaitGrant()
	if g.Lease <= h.HighestLease {
		t.Errorf("lease %d was given to a worker that knows %d", g.Lease, h.HighestLease)
	}
	other := workerHello("x", 1)
	other.HighestLease = 1300 // from the same lost history
	other.Labels = []*pb.Label{{Name: "x", Value: "yes"}}
	x := c.connect(other)
	c.submit(&pb.JobSpec{Labels: other.Labels})
	if next := x.awaitGrant(); next.Lease != g.Lease+1 {
		t.Errorf("lease %d came after %d", next.Lease, g.Lease)
	}
}

// A worker that reports an impossibly high lease number does not exhaust the numbers, and is told what
// to do.
func TestHelloRejectsImplausibleLease(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	for _, highest := range []uint64{1 << 63, 1<<64 - 1} {
		h := workerHello("w", 1)
		h.HighestLease = highest
		if err := c.dial(h, Caller{}).awaitEnd(); !isRefusal(err, fsm.Refused) {
			t.Errorf("lease %d: %v", highest, err)
		}
	}
	c.store.View(func(s *fsm.State) {
		if s.Epoch() != 0 {
			t.Errorf("epoch %d", s.Epoch())
		}
	})
}

// A lease that a worker reported as begun is not sent again after its state directory is restored from
// an older copy, even by a new leader. A lease that never arrived is sent again.
func TestBegunLeasesSurviveFailover(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 3))
	first, second := c.submit(&pb.JobSpec{}), c.submit(&pb.JobSpec{})
	one, two := w.awaitGrant(), w.awaitGrant()
	w.sendToLeader(&pb.WorkerMessage{Started: []uint64{one.Lease}})
	c.eventually("the state knows", func() (known bool) {
		c.store.View(func(s *fsm.State) {
			w, _ := s.Worker("p", "w")
			known = w.Begun == fsm.LeaseID(one.Lease)
		})
		return known
	})
	c.stepDown()
	if err := w.awaitEnd(); err == nil {
		t.Error("the session goes on")
	}
	c.becomeLeader()
	back := workerHello("w", 3)
	back.BootId = "boot-2"
	w = c.connect(back)
	if g := w.awaitGrant(); g.Lease != two.Lease || g.Job != uint64(second) {
		t.Errorf("granted again: %v, want lease %d", g, two.Lease)
	}
	if g := w.awaitGrant(); g.Job != uint64(first) || g.Attempt != 2 || g.Lease == one.Lease {
		t.Errorf("then: %v, want another attempt of job %d", g, first)
	}
}
