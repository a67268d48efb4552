package leader

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// An Arrival must list exactly the leases that the worker lacks, because the log service records
// empty logs for them.
func TestArrivalListsMissingLeases(t *testing.T) {
	t.Parallel()
	arrivals, config := make(chan Arrival, 3), noExpiry
	config.Arrived = func(a Arrival) { arrivals <- a }
	c := newCluster(t, config)
	w := c.connect(workerHello("w", 1))
	testenv.Receive(t, arrivals)
	job := c.submit(&pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"true"}}}})
	lease := w.awaitGrant().Lease
	w.hangUp()

	back := workerHello("w", 1)
	back.HighestLease, back.Running = lease, []*pb.RunningAttempt{{Lease: lease}}
	started := c.job(job).Last().Started
	w = c.connect(back)
	if a := testenv.Receive(t, arrivals); a.Holder.Worker != "w" || a.HighestLease != fsm.LeaseID(lease) || a.At < started || len(a.Disowned) > 0 {
		t.Errorf("with the lease: %+v", a)
	}
	w.hangUp()

	c.connect(workerHello("w", 1))
	if a := testenv.Receive(t, arrivals); a.HighestLease != 0 || len(a.Disowned) != 1 || a.Disowned[0] != fsm.LeaseID(lease) {
		t.Errorf("without it: %+v", a)
	}
}

// A worker's record may vanish between its registration and the start of its session.
func TestRefusedReconnectLeavesThePlan(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	old := c.connect(workerHello("w", 1))
	next := c.newWorker(workerHello("w", 1), Caller{})
	defer next.cancel()
	term := c.term()
	if _, err := term.attachSession(next, registration{hello: next.hello}); !isRefusal(err, fsm.Refused) {
		// The state has no worker with this instance key.
		t.Fatalf("the new session: %v", err)
	}
	_ = old.awaitEnd()
	term.mu.Lock()
	defer term.mu.Unlock()
	if free := term.pools["p"].plan.FreeSlots(); free != 0 {
		t.Errorf("the plan has %d free slots without a worker", free)
	}
}
