//go:build linux

package clustertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// The leader dies before it has timed out a client, or even seen it. The next leader cancels the
// cancel-on-disconnect jobs of such clients, but not those of a client that reconnects.
func TestJobsOfClientsThatDieWithTheLeader(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	builds := NewBuilds()
	c.StartWorker(c.NewPool("p", nil), "p", "w", 1, builds)
	ci := c.NewClient("ci")
	job := func(name string, bound bool) uint64 {
		req := submit("p", name, "hold", name)
		req.Spec.CancelOnDisconnect = bound
		r, err := c.Client(ci).Submit(c.Context(), req)
		c.must(err)
		return r.Job
	}
	dies := job("dies", true) // this job's client dies while the job runs; the other jobs are queued
	c.Wait("the first job to run", func() bool { return len(builds.Started()) == 1 })
	free, unseen, lives := job("free", false), job("unseen", true), job("lives", true)
	follow := func(id uint64) (leave func() error) {
		ctx, cancel := context.WithCancel(c.Context())
		seen, ended := make(chan struct{}, 1), make(chan error, 1)
		go func() {
			ended <- c.Client(ci).Watch(ctx, &pb.WatchRequest{Id: id, CancelOnDisconnect: true}, func(*pb.JobEvent) error {
				select {
				case seen <- struct{}{}:
				default:
				}
				return nil
			})
		}()
		select {
		case <-seen:
		case err := <-ended:
			t.Fatalf("watch job %d: %v", id, err)
		}
		return func() error { cancel(); return <-ended }
	}
	dying, living := follow(dies), follow(lives)
	if err := dying(); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	c.Leader().Crash()

	// Each new leader waits for the clients again. The test advances a leader's clock only while
	// the surviving client is known to be connected to that leader.
	ctx := c.Context()
	var with context.Context // the term in which the surviving client connected
	c.Wait("the jobs whose clients are gone to end", func() bool {
		leader := c.Leader()
		term, ok := leader.Server.Store().Leading()
		if !ok {
			return false
		}
		if term != with {
			follow(lives)
			with = term
		}
		if term.Err() == nil {
			leader.PassTime(time.Minute)
		}
		ended := 0
		leader.Server.Store().View(func(st *fsm.State) {
			for _, id := range []uint64{dies, unseen} {
				if j, err := st.Job(fsm.JobID(id)); err == nil && j.State == pb.JobState_JOB_STATE_SETTLED {
					ended++
				}
			}
		})
		return ended == 2
	})
	for _, id := range []uint64{dies, unseen} {
		if j, err := c.Client(ci).Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id}); err != nil || j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED {
			t.Errorf("job %d, whose client is gone: %v, %v", id, j, err)
		}
	}
	for _, id := range []uint64{free, lives} {
		if j, err := c.Client(ci).Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id}); err != nil || j.State == pb.JobState_JOB_STATE_SETTLED {
			t.Errorf("job %d, which is to go on: %v, %v", id, j, err)
		}
	}
	if err := living(); !errors.Is(err, context.Canceled) {
		t.Errorf("the follower who lives: %v", err)
	}
}
