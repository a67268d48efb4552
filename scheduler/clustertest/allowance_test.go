//go:build linux

package clustertest

import (
	"testing"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// A client's allowance for one pool applies to that pool at once, even to jobs that are already
// queued. The pool's status shows the client's rate in that pool.
func TestAClientMayHaveLessInOnePool(t *testing.T) {
	c := Start(t, Options{Nodes: 1})
	builds := NewBuilds()
	defer builds.Release("x")
	for _, pool := range []string{"amd", "arm"} {
		c.StartWorker(c.NewPool(pool, nil), pool, "w-"+pool, 4, builds)
	}
	ci := c.Client(c.NewClient("ci"))
	admin := c.Client(c.Admin).Admin()
	one, half := int64(1), 0.5
	_, err := admin.SetAllowance(c.Context(), &pb.SetAllowanceRequest{Client: "ci", Pool: "arm", MaxRunning: &one, MaxQueued: &one, Rate: &half})
	c.must(err)
	submit := func(pool string) (uint64, error) {
		r, err := ci.Submit(c.Context(), &pb.SubmitRequest{Pool: pool, Spec: Job("hold", "x")})
		return r.GetJob(), err
	}
	var jobs []uint64
	for _, pool := range []string{"amd", "amd", "arm", "arm"} {
		id, err := submit(pool)
		c.must(err)
		jobs = append(jobs, id)
		if len(jobs) < 4 {
			c.Wait("the job to run", func() bool {
				j, err := ci.Jobs().GetJob(c.Context(), &pb.GetJobRequest{Id: id})
				return err == nil && j.State == pb.JobState_JOB_STATE_RUNNING
			})
		}
	}
	why, err := ci.Jobs().Explain(c.Context(), &pb.ExplainRequest{Id: jobs[3]})
	c.must(err)
	if why.Why != "client ci has reached its limit of 1 running job in this pool" {
		t.Errorf("the second job in arm waits: %s", why.Why)
	}
	if _, err := submit("arm"); client.Reason(err) != reason.Full {
		t.Errorf("a second job that waits there: %v", err)
	}
	view, err := admin.ShowPool(c.Context(), &pb.ShowPoolRequest{Name: "arm"})
	c.must(err)
	if len(view.Shares) != 1 || view.Shares[0].Rate != half {
		t.Errorf("the pool's shares are %v", view.Shares)
	}
}
