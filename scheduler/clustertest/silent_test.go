//go:build linux

package clustertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
)

// The leader goes silent with calls in flight, while its connections stay open. Calls that were
// forwarded to it go to the next leader, and its direct clients switch to another node.
func TestCallsOutliveASilentLeader(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{Change: func(c *scheduler.Config) { c.Profile = "local" }}) // the election must fit into one call
	c.NewPool("p", nil)
	ci := c.NewClient("ci")
	leader, followers := c.leaderAndFollowers()
	follower := followers[0]
	own := c.Client(ci, leader, follower).RetryFor(client.DefaultRetryFor)
	passing := c.Client(ci, follower).RetryFor(client.DefaultRetryFor)
	raw := rawJobs(t, c, ci, follower)
	list := func(ctx context.Context) error {
		_, err := raw.ListJobs(withBearerToken(ctx, ci), &pb.ListJobsRequest{})
		return err
	}
	submitTo := func(cl *client.Client, key string) func(context.Context) error {
		return func(ctx context.Context) error { _, err := cl.Submit(ctx, submit("p", key, "ok", "1")); return err }
	}
	ctx := c.Context()
	for _, connect := range []func(context.Context) error{list, submitTo(own, "a"), submitTo(passing, "b")} {
		c.must(connect(ctx))
	}

	c.Net.Split([]string{leader.Name}, leader.otherParties())
	var g errgroup.Group
	for name, call := range map[string]func(context.Context) error{
		"a read that a follower passed on":  list,
		"a write that a follower passed on": submitTo(passing, "c"),
		"a write at the leader":             submitTo(own, "d"),
	} {
		g.Go(func() error {
			begun := time.Now()
			err := call(ctx)
			t.Logf("%s took %v", name, time.Since(begun).Round(time.Millisecond))
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			return nil
		})
	}
	c.must(g.Wait())
	c.Net.Heal()
	c.CheckStates()
}

// A follower tries to forward a stream to a leader that it cannot reach. The stream goes to the
// next leader.
func TestAStreamOutlivesALeaderOutOfReach(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{Change: func(cfg *scheduler.Config) { cfg.Profile = "default" }})
	c.NewPool("p", nil)
	ci := c.NewClient("ci")
	leader, followers := c.leaderAndFollowers()
	follower := followers[0]
	ctx := c.Context()
	job, err := c.Client(ci, leader).Submit(ctx, submit("p", "a", "ok", "1"))
	c.must(err)
	cl := c.Client(ci, follower)
	c.Wait("the follower to know the capability", func() bool { // this call also connects the client
		_, err := cl.Members().Status(ctx, &pb.StatusRequest{})
		return err == nil
	})

	c.Net.Split([]string{leader.Name}, leader.otherParties())
	seen := errors.New("seen")
	if err := cl.Watch(ctx, &pb.WatchRequest{Id: job.Job}, func(*pb.JobEvent) error { return seen }); !errors.Is(err, seen) {
		t.Error(err)
	}
	c.Net.Heal()
}
