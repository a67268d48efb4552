package leader

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

func newMovingCluster(t *testing.T, attempts uint32) *cluster {
	t.Parallel()
	c := newCluster(t, noExpiry)
	c.mustPropose(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: "p", Config: &pb.PoolConfig{BackoffMs: 1, Attempts: attempts}}}})
	return c
}

func (c *cluster) connectWithAllFeatures(name string, slots uint32) *worker {
	h := workerHello(name, slots)
	h.Features = jobkind.AllFeatures.Names()
	return c.connect(h)
}

// offerMoves reports leases as movable, and returns those that the leader orders to move.
func (w *worker) offerMoves(leases ...uint64) []uint64 {
	w.sendToLeader(&pb.WorkerMessage{Status: &pb.WorkerStatus{Ready: true, Movable: leases}})
	w.sync()
	t := w.c.term()
	t.mu.Lock()
	t.orderMoves(t.pools["p"], 0) // at a fixed time, so that no order expires
	t.mu.Unlock()
	w.moves = nil
	w.sync()
	return w.moves
}

// moveAway reports that a job moves, which the leader must order.
func (w *worker) moveAway(lease uint64) {
	w.c.t.Helper()
	if got := w.offerMoves(lease); !slices.Equal(got, []uint64{lease}) {
		w.c.t.Fatalf("worker %s is told to move %v, want %d", w.hello.Name, got, lease)
	}
	w.report(lease, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_EVICTED, Command: pb.CommandState_COMMAND_STATE_NOT_STARTED,
		ServerWait: &pb.ServerWait{Subject: 7, LimitMs: 60_000, HasWorked: true}})
}

func (w *worker) lackAccess(lease uint64) {
	w.report(lease, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, Command: pb.CommandState_COMMAND_STATE_NOT_STARTED,
		MachineFault: pb.MachineFault_MACHINE_FAULT_NO_ACCESS})
}

func TestMoveTakesOneJobForEachFreeSlot(t *testing.T) {
	c := newMovingCluster(t, 1)
	cut := c.connectWithAllFeatures("cut", 8)
	var leases []uint64
	for _, spec := range []*pb.JobSpec{{Workspace: &pb.Workspace{}}, {Reopens: 1}, {}, {}, {}} {
		c.submit(spec)
		leases = append(leases, cut.awaitGrant().Lease)
	}
	if got := cut.offerMoves(leases...); len(got) > 0 {
		t.Errorf("leases %v move although no other worker is there", got)
	}
	c.connectWithAllFeatures("free", 2)
	if got := cut.offerMoves(leases...); !slices.Equal(got, leases[2:4]) {
		t.Errorf("of leases %v, %v move", leases, got)
	}
}

func TestMoveHappensTwiceAndKeepsAttemptsAndServerWaits(t *testing.T) {
	c := newMovingCluster(t, 1)
	first := c.connectWithAllFeatures("first", 2)
	id := c.submit(&pb.JobSpec{CacheHint: "app"})
	lease := first.awaitGrant().Lease
	second := c.connectWithAllFeatures("second", 2)
	first.moveAway(lease)
	g := second.awaitGrant()
	if !g.MovesJobs || len(g.ServerWaits) != 1 || g.ServerWaits[0].LimitMs != 60_000 || !g.ServerWaits[0].HasWorked {
		t.Errorf("the next grant is %v", g)
	}
	second.moveAway(g.Lease)
	lease = first.awaitGrant().Lease // the last resort
	if got := first.offerMoves(lease); len(got) > 0 || c.job(id).Failures != 0 {
		t.Errorf("a third move: %v; %d attempts are used", got, c.job(id).Failures)
	}
}

func TestLackOfAccessWaitsForBusyWorkerAndEndsAsFailure(t *testing.T) {
	c := newMovingCluster(t, 5)
	busy := c.connectWithAllFeatures("busy", 1)
	c.submit(&pb.JobSpec{})
	running := busy.awaitGrant().Lease
	added := c.connectWithAllFeatures("added", 1)
	id := c.submit(&pb.JobSpec{})
	added.lackAccess(added.awaitGrant().Lease)
	c.awaitState(id, pb.JobState_JOB_STATE_QUEUED)
	added.expectNothingSent()
	busy.finish(running, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	busy.lackAccess(busy.awaitGrant().Lease)
	c.awaitFinished(id, pb.OutcomeKind_OUTCOME_FAILED)
	if j := c.job(id); len(j.Attempts) != 2 || j.Outcome.MachineFault != 0 {
		t.Errorf("%d attempts, and the outcome %v", len(j.Attempts), j.Outcome)
	}
}

func TestMoveToWorkerWithoutAccessKeepsLastAttempt(t *testing.T) {
	c := newMovingCluster(t, 1)
	waits := c.connectWithAllFeatures("waits", 1)
	c.submit(&pb.JobSpec{})
	lease := waits.awaitGrant().Lease
	added := c.connectWithAllFeatures("added", 1)
	waits.moveAway(lease)
	added.lackAccess(added.awaitGrant().Lease)
	if got := waits.offerMoves(waits.awaitGrant().Lease); len(got) > 0 {
		t.Errorf("the job moves to the worker without access again: %v", got)
	}
}

func TestAwaitedServersAreShown(t *testing.T) {
	c := newMovingCluster(t, 1)
	w := c.connectWithAllFeatures("cut", 1)
	w.freeze(true)
	c.eventually("the worker shows the server", func() bool {
		w.sendToLeader(&pb.WorkerMessage{Heartbeat: &pb.Heartbeat{AwaitedServers: []string{"git server forge"}}})
		return slices.Equal(c.leader.Worker("p", "cut").AwaitedServers, []string{"git server forge"})
	})
}

func TestLackOfAccessWaitsForWorkerThatIsBrieflyUnready(t *testing.T) {
	c := newMovingCluster(t, 5)
	pruning := c.connectWithAllFeatures("pruning", 1)
	pruning.sendToLeader(&pb.WorkerMessage{Status: &pb.WorkerStatus{Why: "pruning"}})
	pruning.sync()
	added := c.connectWithAllFeatures("added", 1)
	id := c.submit(&pb.JobSpec{})
	added.lackAccess(added.awaitGrant().Lease)
	c.eventually("the job waits for the unready worker", func() bool {
		_, why, _, _ := c.explain(id)
		return strings.Contains(why, `more for worker "pruning", which is not ready: pruning`)
	})
	added.expectNothingSent()
	pruning.sendToLeader(&pb.WorkerMessage{Status: &pb.WorkerStatus{Ready: true}})
	if g := pruning.awaitGrant(); g.Attempt != 2 {
		t.Errorf("the worker with access gets attempt %d", g.Attempt)
	}
}
