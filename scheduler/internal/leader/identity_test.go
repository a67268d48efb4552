package leader

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// A worker process may reconnect before its old stream is known to be dead. The new session
// replaces the old session.
func TestReconnectSupersedes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	old := c.connect(workerHello("w", 1))
	old.freeze(true) // the old session would fail a probe, but no probe is needed
	w := c.connect(workerHello("w", 1))
	if err := old.awaitEnd(); !errors.Is(err, errSuperseded) {
		t.Errorf("the old session ended: %v", err)
	}
	for len(old.down) > 0 {
		if m := testenv.Receive(t, old.down); m.Probe != nil {
			t.Error("the reconnect waited for a probe")
		}
	}
	id := c.submit(&pb.JobSpec{})
	if g := w.awaitGrant(); g.Job != uint64(id) {
		t.Errorf("grant: %v", g)
	}
}

// A different process with the same state directory is a restart if the old process is gone, and a
// copy if the old one answers.
func TestInstanceKeyReusedByAnotherProcess(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	old := c.connect(workerHello("w", 1))
	answering := make(chan struct{})
	go func() {
		defer close(answering)
		for {
			select {
			case m := <-old.down:
				old.handleMessage(m)
			case <-old.ctx.Done():
				return
			}
		}
	}()
	h := workerHello("w", 1)
	h.BootId = "boot-2"
	err := c.dial(h, Caller{Remote: "clone"}).awaitEnd()
	if !isRefusal(err, fsm.Conflict) || !strings.Contains(err.Error(), "copy of this worker's state directory") {
		t.Errorf("a clone was told: %v", err)
	}
	if old.ctx.Err() != nil {
		t.Error("the clone has displaced the first")
	}
	old.freeze(true)
	c.connect(h)
	if err := old.awaitEnd(); !errors.Is(err, errSuperseded) {
		t.Errorf("the old session ended: %v", err)
	}
	testenv.Receive(t, answering)
}

// A name belongs to one instance key until that worker has been silent for one TTL and has no leases.
func TestInstanceKeyChangeWaitsForTTL(t *testing.T) {
	t.Parallel()
	testenv.Slow(t, "takes seconds")
	c := newCluster(t, mediumTTL)
	old := c.connect(workerHello("w", 1))
	thief := workerHello("w", 1)
	thief.InstanceKey = []byte("quite another instance key")
	refused := func(want string) {
		t.Helper()
		if err := c.dial(thief, Caller{Remote: "thief"}).awaitEnd(); !isRefusal(err, fsm.Conflict) || !strings.Contains(err.Error(), want) {
			t.Errorf("another key was told: %v; want %q", err, want)
		}
	}
	refused("is connected with another instance key")
	c.submit(&pb.JobSpec{})
	g := old.awaitGrant()
	old.finish(g.Lease, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	old.hangUp()
	refused("may still come back")
	c.eventually("the name is free", func() bool {
		w := c.dial(thief, Caller{Remote: "thief"})
		select {
		case m := <-w.down:
			w.handleMessage(m)
			return w.welcome != nil
		case err := <-w.ended:
			w.ended <- err
			return false
		}
	})
	if err := c.dial(workerHello("w", 1), Caller{}).awaitEnd(); !isRefusal(err, fsm.Conflict) {
		t.Errorf("the old key was told: %v", err)
	}
}

func TestInstanceKeyChangeWaitsForLeases(t *testing.T) {
	t.Parallel()
	c := newCluster(t, Config{LeaseTTL: time.Hour, Election: time.Millisecond, ReconnectMax: time.Millisecond})
	old := c.connect(workerHello("w", 1))
	c.submit(&pb.JobSpec{})
	old.awaitGrant()
	old.hangUp()
	thief := workerHello("w", 1)
	thief.InstanceKey = []byte("quite another instance key")
	if err := c.dial(thief, Caller{}).awaitEnd(); !isRefusal(err, fsm.Conflict) || !strings.Contains(err.Error(), "which still has leases (1)") {
		t.Errorf("another key was told: %v", err)
	}
}

// Invalid hellos are refused with a reason.
func TestHelloRefusals(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	tests := []struct {
		name   string
		change func(*pb.WorkerHello)
		kind   fsm.Kind
	}{
		{"an unknown pool", func(h *pb.WorkerHello) { h.Pool = "q" }, fsm.NotFound},
		{"no instance key", func(h *pb.WorkerHello) { h.InstanceKey = nil }, fsm.Invalid},
		{"a bad name", func(h *pb.WorkerHello) { h.Name = "a b" }, fsm.Invalid},
		{"too many slots", func(h *pb.WorkerHello) { h.Slots = 1 << 30 }, fsm.Invalid},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			h := workerHello("w", 1)
			tt.change(h)
			if err := c.dial(h, Caller{}).awaitEnd(); !isRefusal(err, tt.kind) {
				t.Errorf("told: %v", err)
			}
		})
	}
	w := c.connect(workerHello("w", 1))
	w.sendToLeader(&pb.WorkerMessage{Hello: w.hello})
	if err := w.awaitEnd(); !isRefusal(err, fsm.Invalid) {
		t.Errorf("a second hello: %v", err)
	}
}

// A worker's slots and labels may change from one session to the next.
func TestHelloChangesSlotsAndLabels(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	first := c.connect(workerHello("w", 1))
	c.submit(&pb.JobSpec{})
	first.awaitGrant()
	wide := c.submit(&pb.JobSpec{Slots: 2})
	first.expectNothingSent()
	h := workerHello("w", 3)
	h.HighestLease, h.Running = uint64(c.job(1).Lease), []*pb.RunningAttempt{{Lease: uint64(c.job(1).Lease)}}
	w := c.connect(h)
	if g := w.awaitGrant(); g.Job != uint64(wide) {
		t.Errorf("grant: %v", g)
	}
}

func TestForgetWorker(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 1))
	c.mustPropose(&pb.Command{Op: &pb.Command_ForgetWorker{ForgetWorker: &pb.ForgetWorker{Pool: "p", Name: "w"}}})
	if err := w.awaitEnd(); !isRefusal(err, fsm.Refused) {
		t.Errorf("a forgotten worker was told: %v", err)
	}
	other := workerHello("w", 1)
	other.InstanceKey = []byte("quite another instance key")
	c.connect(other) // the name is free at once
}

func TestPoolDeleted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 1))
	c.mustPropose(&pb.Command{Op: &pb.Command_DeletePool{DeletePool: &pb.DeletePool{Name: "p"}}})
	if err := w.awaitEnd(); !isRefusal(err, fsm.NotFound) {
		t.Errorf("a worker of a deleted pool was told: %v", err)
	}
}

func TestWorkersList(t *testing.T) {
	t.Parallel()
	c := newCluster(t, mediumTTL)
	c.connectBy(workerHello("relayed", 2), Caller{RelayedBy: "n2"})
	draining := workerHello("draining", 1)
	draining.Status = &pb.WorkerStatus{Ready: true, Draining: true}
	c.connect(draining)
	frozen := c.connect(workerHello("frozen", 1))
	c.connect(workerHello("gone", 1)).hangUp()
	frozen.freeze(true)
	want := map[string]string{"relayed": "ready", "draining": "draining", "frozen": "silent", "gone": "disconnected"}
	var list []*pb.Worker
	c.eventually("one is silent, and only that one", func() bool {
		list = c.leader.Workers("")
		return !slices.ContainsFunc(list, func(w *pb.Worker) bool { return (w.Name == "frozen") != (w.State == "silent") })
	})
	for _, w := range list {
		if w.State != want[w.Name] || w.Connected != (w.Name != "gone") || w.LastHeardMsAgo == 0 || (w.RelayedBy == "n2") != (w.Name == "relayed") {
			t.Errorf("%v, want %s", w, want[w.Name])
		}
	}
	if len(list) != len(want) {
		t.Errorf("%d workers, want %d", len(list), len(want))
	}
}

// A worker whose name passed to another machine while it was silent is refused. It must still kill its
// builds, because their jobs were given to other workers.
func TestDisplacedWorkerIsFenced(t *testing.T) {
	t.Parallel()
	c := newCluster(t, shortTTL)
	old := c.connect(workerHello("w", 1))
	c.submit(&pb.JobSpec{})
	lease := old.awaitGrant().Lease
	old.hangUp()
	back := workerHello("w", 1)
	back.Running, back.HighestLease = []*pb.RunningAttempt{{Lease: lease}}, lease
	other := workerHello("w", 1)
	other.InstanceKey = []byte("quite another instance key")
	c.eventually("the name goes to another", func() bool {
		w := c.dial(other, Caller{})
		select {
		case m := <-w.down:
			w.handleMessage(m)
			go w.sendHeartbeats()
			return w.welcome != nil
		case <-w.ctx.Done():
			return false
		}
	})
	if err := c.dial(back, Caller{}).awaitEnd(); !isRefusal(err, fsm.Fenced) || !strings.Contains(err.Error(), "the builds that it still runs are over") {
		t.Errorf("the old key, with a build, was told: %v", err)
	}
	if err := c.dial(workerHello("w", 1), Caller{}).awaitEnd(); !isRefusal(err, fsm.Conflict) {
		t.Errorf("the old key, without a build, was told: %v", err)
	}
}

// A worker whose state directory was restored to before a build does not get the same lease again,
// because the build's log and side effects already exist.
func TestLeaseIsNotRegrantedAfterStateDirRestore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	old := c.dial(workerHello("w", 1), Caller{})
	id := c.submit(&pb.JobSpec{})
	lease := old.awaitGrant().Lease
	old.sendToLeader(&pb.WorkerMessage{Started: []uint64{lease}})
	c.eventually("the leader knows that it runs", func() bool {
		t := c.term()
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.pools["p"].heartbeats.workers["w"].leases[fsm.LeaseID(lease)]
	})
	old.hangUp()
	restored := workerHello("w", 1)
	restored.BootId = "boot-2"
	if g := c.connect(restored).awaitGrant(); g.Lease == lease || g.Job != uint64(id) {
		t.Errorf("after lease %d the worker got %v", lease, g)
	}
}

// A name that was paused or imported before its worker came is bound to no instance key.
func TestWorkerPausedInAdvanceIsAdmittedAtOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	c.mustPropose(&pb.Command{Op: &pb.Command_PauseWorkers{PauseWorkers: &pb.PauseWorkers{Pool: "p", Names: []string{"w"}, Create: true}}})
	id := c.submit(&pb.JobSpec{})
	w := c.connect(workerHello("w", 1))
	c.awaitLoopRound()
	if shown := c.leader.Worker("p", "w"); shown.State != "paused" || c.job(id).State != pb.JobState_JOB_STATE_QUEUED {
		t.Errorf("the worker is %s, and the job %v", shown.State, c.job(id).State)
	}
	c.resumeWorker("w")
	w.awaitGrant()
}
