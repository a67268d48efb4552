//go:build linux

package clustertest

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestHoldBackIsOnForNewPools(t *testing.T) {
	c := Start(t, Options{Nodes: 1})
	const on, off, ocluster = pb.Switch_SWITCH_ON, pb.Switch_SWITCH_OFF, pb.ShareRule_SHARE_RULE_OCLUSTER
	for name, pool := range map[string]struct {
		config *pb.PoolConfig
		want   pb.Switch
	}{
		"plain":       {nil, on},
		"off":         {&pb.PoolConfig{HoldBack: off}, off},
		"ocluster":    {&pb.PoolConfig{Shares: ocluster}, off},
		"ocluster-on": {&pb.PoolConfig{Shares: ocluster, HoldBack: on}, on},
	} {
		c.NewPool(name, pool.config)
		got, err := c.Client(c.Admin).Admin().GetPool(c.Context(), &pb.GetPoolRequest{Name: name})
		c.must(err)
		if got.Effective.HoldBack != pool.want {
			t.Errorf("pool %s has %v, want %v", name, got.Effective.HoldBack, pool.want)
		}
	}
}

func TestUnpauseClearsAStreakAndRerunsStillAvoidTheWorker(t *testing.T) {
	c := Start(t, Options{Nodes: 1})
	workerCap, builds := c.NewPool("p", nil), NewBuilds()
	ci, admin := c.Client(c.NewClient("ci")), c.Client(c.Admin).Admin()
	worker := func(name string) *pb.Worker {
		v, _ := admin.ShowWorker(c.Context(), &pb.ShowWorkerRequest{Pool: "p", Name: name})
		return v.GetWorker()
	}
	run := func(spec *pb.JobSpec, rerunOf uint64) (j *pb.Job) {
		r, err := ci.Submit(c.Context(), &pb.SubmitRequest{Pool: "p", Spec: spec, About: &pb.JobAbout{RerunOf: rerunOf}})
		c.must(err)
		c.Wait("the job to finish", func() bool {
			j, _ = ci.Jobs().GetJob(c.Context(), &pb.GetJobRequest{Id: r.Job})
			return j.GetOutcome() != nil
		})
		return j
	}
	c.StartWorker(workerCap, "p", "w1", 1, builds)
	hinted := Job("fail", "2")
	hinted.CacheHint = "app"
	failed := run(hinted, 0)
	for range 4 {
		run(Job("fail", "2"), 0)
	}
	c.Wait("the failures to be counted", func() bool { return worker("w1").GetFailing().GetFailures() == 5 })
	c.StartWorker(workerCap, "p", "w2", 1, builds)
	c.Wait("w2 to be ready", func() bool { return worker("w2").GetState() == "ready" })

	_, err := admin.PauseWorkers(c.Context(), &pb.PauseWorkersRequest{Pool: "p", Names: []string{"w1"}, Resume: true})
	c.must(err)
	if w := worker("w1"); w == nil || w.Failing != nil {
		t.Errorf("after the unpause, the worker is %v", w)
	}
	if again := run(hinted, failed.Id); again.Attempts[0].Worker != "w2" {
		t.Errorf("the rerun followed its cache to %s", again.Attempts[0].Worker)
	}
}
