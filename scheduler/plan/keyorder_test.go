package plan

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

// newKeyLeader returns a leader with three workers, of which only w0 has the label arch=arm.
func newKeyLeader(t *testing.T) *simLeader {
	o := newSimLeader(t, 0)
	o.closing = true
	config := &pb.PoolConfig{Shares: pb.ShareRule_SHARE_RULE_LOAD}
	o.applyCommand(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: simPool, Config: config}}})
	o.applyCommand(fsmtest.RegisterWorker(simPool, "w0", 1, &pb.Label{Name: "arch", Value: "arm"}))
	o.applyCommand(fsmtest.RegisterWorker(simPool, "w1", 1))
	o.applyCommand(fsmtest.RegisterWorker(simPool, "w2", 1))
	for _, name := range []string{"w0", "w1", "w2"} {
		o.join(name)
	}
	o.pool.Advance(o.now)
	return o
}

func (o *simLeader) submitDeployment(client string, labels ...*pb.Label) {
	o.applyCommand(fsmtest.Submit(client, simPool, "", func(c *pb.SubmitJob) {
		c.Concurrency, c.Labels = &pb.Concurrency{Key: "deploy", Most: 1}, labels
	}))
}

// wantRunningAfter lets time pass, and checks which jobs then run.
func (o *simLeader) wantRunningAfter(ms int64, want ...fsm.JobID) {
	o.t.Helper()
	o.now += ms
	o.applyCommand(fsmtest.Tick())
	o.pool.Advance(o.now)
	for len(o.events)+len(o.results)+len(o.pool.grants) > 0 {
		o.processEvents(true)
	}
	var running []fsm.JobID
	for j := range o.state.Leases(simPool) {
		running = append(running, j.ID)
	}
	if !slices.Equal(running, want) {
		o.t.Fatalf("jobs %v run, want %v", running, want)
	}
}

func TestKeyWaitsForAJobInBackoff(t *testing.T) {
	o := newKeyLeader(t)
	o.submitDeployment("c0")
	o.submitDeployment("c1")
	o.wantRunningAfter(0, 1)
	o.endRandomJob(func(j *fsm.Job) *pb.Command {
		return fsmtest.Finish(j.Lease, fsmtest.Holder(simPool, j.Worker()), pb.OutcomeKind_OUTCOME_WORKER_ERROR)
	})
	o.wantRunningAfter(0)
	o.rebuild()
	o.wantRunningAfter(0)
	o.wantRunningAfter(2000, 1)
}

func TestKeyWaitsBrieflyForAWorkerToReconnect(t *testing.T) {
	o := newKeyLeader(t)
	o.pool.Leave("w0")
	o.submitDeployment("c0", &pb.Label{Name: "arch", Value: "arm"})
	o.submitDeployment("c1")
	o.wantRunningAfter(reconnectGrace - 1)
	o.wantRunningAfter(1, 2)
}
