//go:build linux

package clustertest

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// Operators change different settings of one pool at the same time, through every node. No change
// is lost.
func TestChangesOfOnePoolAtTheSameTime(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	c.NewPool("p", &pb.PoolConfig{TimeLimitMs: 77_000})
	choices := []string{
		"attempts", "backoff_ms", "max_backoff_ms", "max_queued", "keep_jobs", "keep_for_ms", "log_limit_bytes", "cached_cost_ms", "uncached_cost_ms",
	}
	fields := (&pb.PoolConfig{}).ProtoReflect().Descriptor().Fields()
	for round := 1; round <= 5; round++ {
		set := func(name string) *pb.PoolConfig {
			config := &pb.PoolConfig{}
			f := fields.ByName(protoreflect.Name(name))
			value := protoreflect.ValueOfInt64(int64(5000 + round))
			if f.Kind() == protoreflect.Uint32Kind {
				value = protoreflect.ValueOfUint32(uint32(round))
			}
			config.ProtoReflect().Set(f, value)
			return config
		}
		var g errgroup.Group
		for i, name := range choices {
			admin := c.Client(c.Admin, c.Nodes[i%len(c.Nodes)]).Admin()
			g.Go(func() error {
				if _, err := admin.UpdatePool(c.Context(), &pb.UpdatePoolRequest{Name: "p", Config: set(name)}); err != nil {
					return fmt.Errorf("set %s: %w", name, err)
				}
				return nil
			})
		}
		c.must(g.Wait())
		pool, err := c.Client(c.Admin).Admin().GetPool(c.Context(), &pb.GetPoolRequest{Name: "p"})
		c.must(err)
		for _, name := range choices {
			f := fields.ByName(protoreflect.Name(name))
			if got, want := pool.Config.ProtoReflect().Get(f), set(name).ProtoReflect().Get(f); !got.Equal(want) {
				t.Errorf("round %d: %s is %v, want %v", round, name, got, want)
			}
		}
		if pool.Config.TimeLimitMs != 77_000 {
			t.Errorf("round %d: what nobody changed is %d", round, pool.Config.TimeLimitMs)
		}
	}
}

// The finished jobs of a deleted pool can be listed up to the last page, even if that page is
// empty. A listing is refused only for a pool that is entirely unknown.
func TestJobsOfADeletedPool(t *testing.T) {
	c := Start(t, Options{Nodes: 1})
	c.NewPool("p", &pb.PoolConfig{})
	ci, admin, ctx := c.Client(c.NewClient("ci")), c.Client(c.Admin), c.Context()
	job, err := ci.Submit(ctx, submit("p", "1", "ok", "1"))
	c.must(err)
	_, err = ci.Jobs().Cancel(ctx, &pb.CancelRequest{Id: job.Job})
	c.must(err)
	_, err = admin.Admin().DeletePool(ctx, &pb.DeletePoolRequest{Name: "p"})
	c.must(err)
	list := func(req *pb.ListJobsRequest, want int) {
		t.Helper()
		if page, err := admin.Jobs().ListJobs(ctx, req); err != nil || len(page.Jobs) != want {
			t.Errorf("%v: %v, %v", req, page, err)
		}
	}
	list(&pb.ListJobsRequest{Pool: "p"}, 1)
	list(&pb.ListJobsRequest{Pool: "p", Before: job.Job}, 0)
	list(&pb.ListJobsRequest{Pool: "p", States: []pb.JobState{pb.JobState_JOB_STATE_QUEUED}}, 0)
	if _, err := admin.Jobs().ListJobs(ctx, &pb.ListJobsRequest{Pool: "q"}); client.Reason(err) != reason.NotFound {
		t.Errorf("a pool that is not there: %v", err)
	}
}

// A pause that names no worker is refused, with a reason or without.
func TestPauseOfNoWorkers(t *testing.T) {
	c := Start(t, Options{Nodes: 1})
	c.NewPool("p", &pb.PoolConfig{})
	admin := c.Client(c.Admin).Admin()
	for pool, want := range map[string]string{"p": reason.Invalid, "q": reason.NotFound} {
		for _, why := range []string{"", "moving"} {
			if _, err := admin.PauseWorkers(c.Context(), &pb.PauseWorkersRequest{Pool: pool, Reason: why}); client.Reason(err) != want {
				t.Errorf("pool %s, reason %q: %v", pool, why, err)
			}
		}
	}
}

// A job may not ask for more than a limit that its pool has set. A repeated submit from before the
// limit still finds its job.
func TestAJobAsksForNoMoreThanItsPoolAllows(t *testing.T) {
	c := Start(t, Options{Nodes: 1})
	c.NewPool("p", nil)
	ci, admin := c.Client(c.NewClient("ci")), c.Client(c.Admin).Admin()
	asks := func(id string, spec *pb.JobSpec) error {
		spec.Kind = Job("ok", "1").Kind
		_, err := ci.Submit(c.Context(), &pb.SubmitRequest{Pool: "p", Key: requestKey(id), Spec: spec})
		return err
	}
	const minute, hour, day = 60_000, 3_600_000, 24 * 3_600_000
	long := func() *pb.JobSpec {
		return &pb.JobSpec{TimeLimitMs: 30 * day, WaitLimitMs: 30 * day, LogLimitBytes: 16 << 30}
	}
	c.must(asks("early", long())) // the pool has no limits yet
	_, err := admin.UpdatePool(c.Context(), &pb.UpdatePoolRequest{Name: "p", Config: &pb.PoolConfig{
		TimeLimitMs: 2 * hour, WaitLimitMs: hour, LogLimitBytes: 1 << 30,
	}})
	c.must(err)
	c.must(asks("early", long()))
	c.must(asks("within", &pb.JobSpec{TimeLimitMs: 2 * hour, WaitLimitMs: hour, LogLimitBytes: 1 << 30}))
	for _, r := range []struct {
		spec *pb.JobSpec
		want string
	}{
		{
			&pb.JobSpec{TimeLimitMs: 3 * hour},
			"asks for 3h0m0s of running time, and pool p allows at most 2h0m0s: " +
				"ask for less, or let an operator raise the pool's limit (weir pool set p --time-limit)",
		},
		{&pb.JobSpec{WaitLimitMs: hour + minute}, "asks for 1h1m0s of waiting, and pool p allows at most 1h0m0s"},
		{&pb.JobSpec{LogLimitBytes: 2 << 30}, "asks for 2GiB of log, and pool p allows at most 1GiB"},
	} {
		if err := asks("more", r.spec); client.Reason(err) != reason.Refused || !strings.Contains(err.Error(), r.want) {
			t.Errorf("%v: %v, want %s", r.spec, err, r.want)
		}
	}
}

// The leader's planner learns of a change after its caller does. Answers include the change all the same.
func TestAnswersIncludeTheLastChange(t *testing.T) {
	c := Start(t, Options{Nodes: 1})
	ci, admin, ctx := c.Client(c.NewClient("ci")), c.Client(c.Admin).Admin(), c.Context()
	var g errgroup.Group
	g.SetLimit(8) // keeps the planner busy
	for i := range 64 {
		g.Go(func() error {
			pool := fmt.Sprint("p", i)
			if _, err := admin.CreatePool(ctx, &pb.CreatePoolRequest{Name: pool}); err != nil {
				return err
			}
			if _, err := admin.ShowPool(ctx, &pb.ShowPoolRequest{Name: pool}); err != nil {
				return fmt.Errorf("show the new pool: %w", err)
			}
			made, err := ci.Submit(ctx, submit(pool, pool, "ok", "1"))
			if err != nil {
				return err
			}
			reply, err := ci.Jobs().Explain(ctx, &pb.ExplainRequest{Id: made.Job})
			if err == nil && reply.Why != "no worker of the pool is connected" {
				return fmt.Errorf("job %d is explained as %q", made.Job, reply.Why)
			}
			return err
		})
	}
	c.must(g.Wait())
}
