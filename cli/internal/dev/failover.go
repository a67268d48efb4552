//go:build linux

package dev

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// killDelay is the time from the build's start until the leader is killed. It is short, because a
// fast machine compiles the standard library in a few seconds.
const killDelay = 2 * time.Second

// buildScript compiles and tests a package with an empty cache, so that it takes a while. It
// prints a dot every quarter of a second to show pauses in the log.
const buildScript = `
( while :; do printf .; sleep 0.25; done ) & dots=$!
export GOCACHE="$TMPDIR/go-cache" GOFLAGS=-buildvcs=false GOTOOLCHAIN=local
go version && go build -v %[1]s && go test -v %[1]s
status=$?
kill $dots
echo
exit $status
`

// plainScript is for machines without Go. It reads every file.
const plainScript = `
for round in 1 2 3 4 5 6 7 8 9 10 11 12; do
	for f in $(git ls-files); do sha256sum "$f" || exit 1; done
	sleep 1
done
`

func (d *demo) buildCommand() (argv []string, what string) {
	if _, err := exec.LookPath("go"); err != nil {
		return []string{"sh", "-c", plainScript}, "checksums of all files, twelve times (install Go to see a real build)"
	}
	if d.repo.sample {
		return []string{"sh", "-c", fmt.Sprintf(buildScript, ".")}, "go build and go test of the sample module, with an empty cache"
	}
	return []string{"sh", "-c", fmt.Sprintf(buildScript, "./workerd/spool")}, "go build and go test of workerd/spool, with an empty cache"
}

// measurements are the figures that the demo reports.
type measurements struct {
	oldLeader, newLeader string
	killed               time.Time
	outage               time.Duration // from the kill to the next acknowledged submit
	nextJob              uint64        // the job of that submit
	artifactJob          uint64        // stored its file before the kill
	logPause             time.Duration
}

// runFailover submits the build, kills the leader in the middle and checks the result.
func (d *demo) runFailover(ctx context.Context) error {
	cl, err := d.cluster.Client(d.submitCap, client.Options{RetryFor: time.Minute})
	if err != nil {
		return err
	}
	defer cl.Close()
	argv, what := d.buildCommand()
	d.printStep("submitting a build of %s at %.12s: %s", d.repoURL, d.repo.commit, what)
	reply, err := cl.Submit(ctx, &pb.SubmitRequest{Pool: poolName, Spec: &pb.JobSpec{
		Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: argv}},
		Git:  &pb.GitContext{Url: d.repoURL, Commits: []string{d.repo.commit}},
		// The workers are connected, so a minute of waiting means that none can run the build.
		WaitLimitMs: time.Minute.Milliseconds(),
	}})
	if err != nil {
		return fmt.Errorf("submit the build: %w", err)
	}
	d.printStep("job %d is acknowledged: a majority of nodes has it on disk", reply.Job)
	view := newViewer(d)
	var told measurements
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error {
		select {
		case <-view.logging: // until then, no other job may have a spool file
		case <-view.finished:
			return errors.New("no worker ran the build: the messages above say why")
		case <-groupCtx.Done():
			return nil
		}
		artifactJob, err := d.storeArtifact(groupCtx, cl, view)
		if err != nil {
			return err
		}
		told, err = d.killLeader(groupCtx, view)
		told.artifactJob = artifactJob
		return err
	})
	var job *pb.Job
	group.Go(func() (err error) {
		job, err = cl.Follow(groupCtx, &pb.WatchRequest{Id: reply.Job}, view)
		return err
	})
	if err := group.Wait(); err != nil {
		if ctx.Err() != nil {
			return context.Cause(ctx) // rather than the error that it caused in a goroutine
		}
		return err
	}
	told.logPause = view.longestPauseAround(told.killed)
	return d.reportResults(ctx, cl, job, view, told)
}

// killLeader waits a moment, kills the leader with SIGKILL and measures how long the cluster
// accepts no jobs.
func (d *demo) killLeader(ctx context.Context, view *viewer) (measurements, error) {
	var a measurements
	select {
	case <-time.After(killDelay):
	case <-view.finished:
		return a, errors.New("the build ended before the leader could be killed")
	case <-ctx.Done():
		return a, context.Cause(ctx)
	}
	admin, err := d.cluster.Client(d.cluster.Admin, client.Options{})
	if err != nil {
		return a, err
	}
	defer admin.Close()
	leader, err := d.cluster.Leader(ctx, admin)
	if err != nil {
		return a, err
	}
	a.oldLeader = leader.Name
	view.printStep("kill -9 %d: %s, the leader", leader.Process.Pid(), leader.Name)
	a.killed = time.Now()
	leader.Process.Kill()
	leader.Process = nil
	if err := d.measureOutage(ctx, &a); err != nil {
		return a, err
	}
	view.printStep("the cluster accepts jobs again, %v after the kill", a.outage.Round(time.Millisecond))
	next, err := d.cluster.Leader(ctx, admin)
	if err != nil {
		return a, err
	}
	a.newLeader = next.Name
	return a, nil
}

// measureOutage submits another small job until it is acknowledged.
func (d *demo) measureOutage(ctx context.Context, a *measurements) error {
	cl, err := d.cluster.Client(d.submitCap, client.Options{RetryFor: time.Minute})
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
	a.nextJob, a.outage = r.Job, time.Since(a.killed)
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
	table("leader before", a.oldLeader+" (killed with SIGKILL)")
	table("leader after", a.newLeader)
	table("submits waited", fmt.Sprintf("for %v; the next job is %d, %s", a.outage.Round(time.Millisecond), a.nextJob, ui.Outcome(extra.Outcome)))
	table("log paused", fmt.Sprintf("for at most %v, around the kill", a.logPause.Round(time.Millisecond)))
	table("log", fmt.Sprintf("%d bytes, %s", bytes, verdict))
	table("artifact", fmt.Sprintf("%s of job %d, stored before the kill and downloaded intact", artifactName, a.artifactJob))
	fmt.Fprintln(d.Err)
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
