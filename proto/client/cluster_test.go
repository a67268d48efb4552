//go:build linux && !quick

package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/clustertest"
)

// silentFollower counts bytes and ignores everything else.
type silentFollower struct{ bytes atomic.Int64 }

func (f *silentFollower) Event(*pb.JobEvent) error { return nil }

func (f *silentFollower) Log(d *pb.LogData) error {
	f.bytes.Add(int64(len(d.Data)))
	return nil
}

// More builds are run than InPipe allows. All finish with their logs although the leader dies, and
// no more than InPipe jobs ever wait in the cluster.
func TestBuildsThroughAPipe(t *testing.T) {
	c := clustertest.Start(t, clustertest.Options{})
	builds := clustertest.NewBuilds()
	c.StartWorker(c.NewPool("p", &pb.PoolConfig{}), "p", "w1", 1, builds)
	cl := c.Client(c.NewClient("ci", "p"))
	reg := prometheus.NewRegistry()
	const inPipe, all = 3, 24
	pipe := client.NewBuilds(cl, client.BuildsOptions{InPipe: inPipe, Registerer: reg})
	var maxQueued atomic.Int64
	var kill sync.Once
	g, ctx := errgroup.WithContext(t.Context())
	for i := range all {
		g.Go(func() error {
			var f silentFollower
			job, err := pipe.Run(ctx, &pb.SubmitRequest{Pool: "p", Spec: clustertest.Job("ok", fmt.Sprint(i))}, eventually{&f, func() {
				count(t, cl, &maxQueued)
				if i == all/2 {
					kill.Do(func() { c.Leader().Stop() })
				}
			}})
			if err == nil && (job.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || f.bytes.Load() == 0) {
				err = fmt.Errorf("build %d: %v, %d bytes of log", i, job.Outcome, f.bytes.Load())
			}
			return err
		})
	}
	testenv.Must(t, g.Wait())
	if n := maxQueued.Load(); n == 0 || n > inPipe {
		t.Errorf("%d jobs waited in the cluster at a time, want 1 to %d", n, inPipe)
	}
	families, err := reg.Gather()
	testenv.Must(t, err)
	for _, f := range families {
		if m := f.Metric[0]; (f.GetName() == "weir_client_build_seconds" && m.Histogram.GetSampleCount() != all) ||
			(f.GetName() != "weir_client_build_seconds" && m.Gauge.GetValue() != 0) {
			t.Errorf("%s at the end: %v", f.GetName(), m)
		}
	}
	if len(families) != 4 {
		t.Errorf("%d metrics", len(families))
	}
}

// A build survives a loss of quorum that lasts longer than other calls wait. A build submitted meanwhile is
// told on each try that nothing has been changed yet. Repeating a request makes a new build each time.
func TestBuildsRideOutALostQuorum(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := clustertest.Start(t, clustertest.Options{})
	builds := clustertest.NewBuilds()
	c.StartWorker(c.NewPool("p", &pb.PoolConfig{}), "p", "w1", 2, builds)
	with := c.NewClient("ci", "p")
	pipe := client.NewBuilds(c.Client(with).RetryFor(client.DefaultRetryFor), client.BuildsOptions{})
	req := &pb.SubmitRequest{Pool: "p", Spec: clustertest.Job("hold", "gate")}
	var jobs [2]*pb.Job
	g, ctx := errgroup.WithContext(t.Context())
	for i := range jobs {
		g.Go(func() (err error) { jobs[i], err = pipe.Run(ctx, req, new(silentFollower)); return err })
	}
	c.Wait("both builds to run", func() bool { return len(builds.Started()) == 2 })
	down := c.Followers()
	for _, n := range down {
		n.Crash()
	}
	lost := time.Now()
	c.Wait("other calls to have given up", func() bool { return time.Since(lost) > client.DefaultRetryFor+2*time.Second || ctx.Err() != nil })
	notices := make(chan string, 100)
	late, err := client.New(with, client.Options{Notice: func(line string) { notices <- line }})
	testenv.Must(t, err)
	t.Cleanup(func() { late.Close() })
	g.Go(func() error {
		_, err := client.NewBuilds(late, client.BuildsOptions{}).Run(ctx,
			&pb.SubmitRequest{Pool: "p", Spec: clustertest.Job("ok", "late")}, new(silentFollower))
		return err
	})
	for heard := ""; !strings.Contains(heard, "has no leader"); {
		select {
		case heard = <-notices:
		case <-time.After(clustertest.Timeout):
			t.Fatal("a submit without a leader says nothing of it")
		}
		if strings.Contains(heard, "a node does not answer") {
			// The status of each node is not checked, because it varies on a busy machine.
			t.Errorf("of a submit without a leader: %s", heard)
		}
	}
	for _, n := range down {
		n.Start()
	}
	builds.Release("gate")
	testenv.Must(t, g.Wait())
	for _, j := range jobs {
		if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || len(j.Attempts) != 1 {
			t.Errorf("%v", j)
		}
	}
	if jobs[0].Id == jobs[1].Id || req.Key != nil {
		t.Errorf("one request made jobs %d and %d, and has key %v", jobs[0].Id, jobs[1].Id, req.Key)
	}
}

// Running builds do not count towards InPipe, so InPipe does not limit how many run at a time.
func TestRunningBuildsLeaveThePipe(t *testing.T) {
	c := clustertest.Start(t, clustertest.Options{})
	builds := clustertest.NewBuilds()
	const slots = 6
	c.StartWorker(c.NewPool("p", &pb.PoolConfig{}), "p", "w1", slots, builds)
	pipe := client.NewBuilds(c.Client(c.NewClient("ci", "p")), client.BuildsOptions{InPipe: 1})
	g, ctx := errgroup.WithContext(t.Context())
	for range slots {
		g.Go(func() error {
			_, err := pipe.Run(ctx, &pb.SubmitRequest{Pool: "p", Spec: clustertest.Job("hold", "gate")}, new(silentFollower))
			return err
		})
	}
	c.Wait("all slots to be used", func() bool { return len(builds.Started()) == slots || ctx.Err() != nil })
	builds.Release("gate")
	testenv.Must(t, g.Wait())
}

// count notes how many jobs wait in the cluster.
func count(t *testing.T, cl *client.Client, maxQueued *atomic.Int64) {
	list, err := cl.Jobs().ListJobs(t.Context(), &pb.ListJobsRequest{Pool: "p"})
	if err != nil {
		return // there is no leader just now
	}
	n := int64(0)
	for _, j := range list.Jobs {
		if j.State == pb.JobState_JOB_STATE_QUEUED {
			n++
		}
	}
	for old := maxQueued.Load(); n > old && !maxQueued.CompareAndSwap(old, n); old = maxQueued.Load() {
	}
}

// eventually is a Follower that calls do for the events of an unfinished job.
type eventually struct {
	client.Follower
	do func()
}

func (e eventually) Event(ev *pb.JobEvent) error {
	if ev.Job.State != pb.JobState_JOB_STATE_SETTLED {
		e.do()
	}
	return e.Follower.Event(ev)
}

// Cancelling the context leaves no job behind, whether the job is queued, running or not yet
// submitted.
func TestBuildsAreCancelledByTheirContext(t *testing.T) {
	c := clustertest.Start(t, clustertest.Options{})
	builds := clustertest.NewBuilds()
	c.StartWorker(c.NewPool("p", &pb.PoolConfig{}), "p", "w1", 1, builds)
	cl := c.Client(c.NewClient("ci", "p"))
	pipe := client.NewBuilds(cl, client.BuildsOptions{InPipe: 1})
	ctx, giveUp := context.WithCancelCause(t.Context())
	reason := fmt.Errorf("the commit was replaced by another")
	ended := make(chan error, 3)
	for range cap(ended) { // one runs, one waits in the cluster, one in this program
		go func() {
			_, err := pipe.Run(ctx, &pb.SubmitRequest{Pool: "p", Spec: clustertest.Job("hold", "x")}, new(silentFollower))
			ended <- err
		}()
	}
	states := func() (running, queued int) {
		list, err := cl.Jobs().ListJobs(t.Context(), &pb.ListJobsRequest{Pool: "p"})
		if err != nil {
			return 0, 0
		}
		for _, j := range list.Jobs {
			switch j.State {
			case pb.JobState_JOB_STATE_RUNNING:
				running++
			case pb.JobState_JOB_STATE_QUEUED:
				queued++
			}
		}
		return running, queued
	}
	c.Wait("one to run and one to wait", func() bool { r, q := states(); return r == 1 && q == 1 })
	giveUp(reason)
	for range cap(ended) {
		if err := testenv.Receive(t, ended); err == nil || !errors.Is(err, reason) {
			t.Errorf("a build that was given up: %v", err)
		}
	}
	c.Wait("no job to be left", func() bool { r, q := states(); return r+q == 0 })
}
