//go:build linux

package dev

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// measurements are the figures that the demo reports.
type measurements struct {
	oldLeader, newLeader string
	killed               time.Time
	outage               time.Duration // from the kill to the next acknowledged submit
	nextJob              uint64        // the job of that submit
	artifactJob          uint64        // the job that stored an artifact before the kill
	logPause             time.Duration
}

// runFailover submits the build, kills the leader in the middle and checks the result.
func (d *demo) runFailover(ctx context.Context) error {
	cl, err := d.cluster.Client(d.submitCap, client.Options{RetryFor: local.Patience})
	if err != nil {
		return err
	}
	defer cl.Close()
	var measured measurements
	if measured.artifactJob, err = d.storeArtifact(ctx, cl); err != nil {
		return err
	}
	build := chooseSampleBuild(ctx)
	id, err := d.submitBuild(ctx, cl, build)
	if err != nil {
		return err
	}
	view := newViewer(d, id, build.halfway)
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error {
		select {
		case <-view.halfway:
			return d.killLeader(groupCtx, view, &measured)
		case <-view.finished:
			return errors.New("the build ended before the leader could be killed: the lines above say why")
		case <-groupCtx.Done():
			return nil
		}
	})
	var job *pb.Job
	group.Go(func() (err error) {
		job, err = cl.Follow(groupCtx, &pb.WatchRequest{Id: id}, view)
		return err
	})
	if err := group.Wait(); err != nil {
		return err
	}
	measured.logPause = view.longestPauseAround(measured.killed)
	return d.reportResults(ctx, cl, job, view, measured)
}

// killedMark is a file in the demo's directory that exists once the leader is dead.
const killedMark = "leader-killed"

// submitBuild submits the build of the sample. The job does not end before the leader is dead:
// on a busy machine, the build could otherwise be faster than the kill.
func (d *demo) submitBuild(ctx context.Context, cl *client.Client, build sampleBuild) (id uint64, err error) {
	mark, err := filepath.Abs(filepath.Join(d.Dir, killedMark))
	if err != nil {
		return 0, err
	}
	script := build.script + ` && until [ -e "$1" ]; do sleep 1; done`
	reply, err := cl.Submit(ctx, &pb.SubmitRequest{Pool: poolName, Spec: &pb.JobSpec{
		Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"sh", "-c", script, "sh", mark}}},
		Git:  &pb.GitContext{Url: d.repoURL, Commits: []string{d.commit}},
		// The workers are connected, so a long wait means that none can run the build.
		WaitLimitMs: local.Patience.Milliseconds(),
	}})
	if err != nil {
		return 0, fmt.Errorf("submit the build: %w", err)
	}
	d.printStep("submitted job %d: %s", reply.Job, build.title)
	return reply.Job, nil
}

// killLeader kills the leader with SIGKILL, and measures how long the cluster accepts no jobs.
func (d *demo) killLeader(ctx context.Context, view *viewer, measured *measurements) error {
	admin, err := d.cluster.Client(d.cluster.Admin, client.Options{})
	if err != nil {
		return err
	}
	defer admin.Close()
	leader, err := d.cluster.Leader(ctx, admin)
	if err != nil {
		return err
	}
	measured.oldLeader = leader.Name
	view.printStep("*** killing the leader, %s, with kill -9 %d ***", leader.Name, leader.Process.Pid())
	measured.killed = time.Now()
	leader.Process.Kill()
	leader.Process = nil
	if err := os.WriteFile(filepath.Join(d.Dir, killedMark), nil, 0o644); err != nil {
		return err
	}
	if err := d.measureOutage(ctx, measured); err != nil {
		return err
	}
	next, err := d.cluster.Leader(ctx, admin)
	if err != nil {
		return err
	}
	measured.newLeader = next.Name
	view.printStep("*** %s is the new leader ***", next.Name)
	return nil
}

// measureOutage submits another small job, and records how long after the kill the cluster
// acknowledges it.
func (d *demo) measureOutage(ctx context.Context, a *measurements) error {
	cl, err := d.cluster.Client(d.submitCap, client.Options{RetryFor: local.Patience})
	if err != nil {
		return err
	}
	defer cl.Close()
	r, err := cl.Submit(ctx, &pb.SubmitRequest{Pool: poolName, Spec: &pb.JobSpec{
		Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"true"}}},
	}})
	if err != nil {
		return fmt.Errorf("submit a job after killing the leader: %w", err)
	}
	a.nextJob = r.Job
	a.outage = time.Since(a.killed)
	return nil
}

// reportResults checks the results and prints them.
func (d *demo) reportResults(ctx context.Context, cl *client.Client, job *pb.Job, view *viewer, a measurements) error {
	same, bytes, err := view.compareWithSpool()
	if err != nil {
		return err
	}
	extra, err := cl.Follow(ctx, &pb.WatchRequest{Id: a.nextJob}, silentFollower{})
	if err != nil {
		return fmt.Errorf("follow the next job: %w", err)
	}
	if err := d.checkArtifact(ctx, cl, a.artifactJob); err != nil {
		return err
	}
	verdict := "identical to the worker's own, byte for byte"
	if !same {
		verdict = "DIFFERENT from the worker's own"
	}
	fmt.Fprintln(d.Err)
	table := func(name, text string) { fmt.Fprintf(d.Err, "  %-16s %s\n", name, text) }
	table("build", fmt.Sprintf("job %d %s after %d attempt(s)", job.Id, ui.Outcome(job.Outcome), len(job.Attempts)))
	table("leader", fmt.Sprintf("was %s, and is now %s", a.oldLeader, a.newLeader))
	table("submits waited", fmt.Sprintf("for %v; the next job is %d, %s",
		a.outage.Round(time.Millisecond), a.nextJob, ui.Outcome(extra.Outcome)))
	table("log paused", fmt.Sprintf("for at most %v, around the kill", a.logPause.Round(time.Millisecond)))
	table("log", fmt.Sprintf("%d bytes, %s", bytes, verdict))
	table("artifact", fmt.Sprintf("%s, stored before the kill and downloaded intact", artifactName))
	switch {
	case job.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED:
		return fmt.Errorf("the build did not succeed: %s", ui.Outcome(job.Outcome))
	case len(job.Attempts) != 1:
		return fmt.Errorf("the build took %d attempts instead of one", len(job.Attempts))
	case !same:
		return errors.New("the log differs from the worker's own")
	}
	return nil
}

// silentFollower follows a job without printing anything.
type silentFollower struct{}

func (silentFollower) Event(*pb.JobEvent) error { return nil }
func (silentFollower) Log(*pb.LogData) error    { return nil }
