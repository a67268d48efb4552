package fsm_test

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

func TestJobsStartBesideOneOfTheirWorkspaceWithoutASlot(t *testing.T) {
	s := stateWithWorker(t, nil)
	submit := func(change func(*pb.SubmitJob)) fsm.Result {
		return fsmtest.Apply(t, s, fsmtest.Submit("alice", "linux", "", func(c *pb.SubmitJob) { c.CacheHint, c.Interactive = "tree", true }, change))
	}
	shell := submit(func(c *pb.SubmitJob) { c.GrantTo = "w1" })
	for filled := shell; filled.Lease != 0; {
		filled = submit(func(c *pb.SubmitJob) { c.GrantTo, c.CacheHint = "w1", "other" })
	}
	beside := uint64(shell.Job)
	for name, change := range map[string]func(*pb.SubmitJob){
		"another workspace": func(c *pb.SubmitJob) { c.Beside, c.CacheHint = beside, "other" },
		"a batch job":       func(c *pb.SubmitJob) { c.Beside, c.Interactive = beside, false },
		"a missing label":   func(c *pb.SubmitJob) { c.Beside, c.Labels = beside, []*pb.Label{{Name: "gpu", Value: "yes"}} },
		"a concurrency key": func(c *pb.SubmitJob) { c.Beside, c.Concurrency = beside, &pb.Concurrency{Key: "deploy", Most: 1} },
		"an unknown job":    func(c *pb.SubmitJob) { c.Beside = 1 << 40 },
	} {
		if r := submit(change); r.Job == 0 || r.Lease != 0 {
			t.Errorf("%s: %+v, want a waiting job", name, r)
		}
	}
	for count := 1; count <= fsm.MaxJobsBeside; count++ {
		r := submit(func(c *pb.SubmitJob) { c.Beside = beside })
		if hasStarted := r.Worker == "w1"; hasStarted != (count < fsm.MaxJobsBeside) {
			t.Errorf("beside %d jobs: %+v", count, r)
		}
	}
}
