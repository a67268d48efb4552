//go:build linux

package clustertest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// submittedAt submits a job, and returns the submit time that the cluster recorded.
func (c *Cluster) submittedAt(ci *client.Client, id string) time.Time {
	c.t.Helper()
	made, err := ci.Submit(c.Context(), submit("p", id, "ok", "1"))
	c.must(err)
	job, err := ci.Jobs().GetJob(c.Context(), &pb.GetJobRequest{Id: made.Job})
	c.must(err)
	return time.UnixMilli(job.SubmittedMs)
}

// near is how far the cluster's time may be from the nodes' clocks on a crowded machine.
const near = 45 * time.Second

// The leader's clock is a year ahead. The cluster follows the other nodes' clocks, so it accepts
// submits, does not expire waiting jobs and keeps its history. The leader warns about its clock.
func TestAClockThatIsAheadDoesNotCount(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	worker := c.NewPool("p", nil)
	c.NewPool("idle", nil)
	ci := c.Client(c.NewClient("ci"))
	c.StartWorker(worker, "p", "w1", 1, NewBuilds())
	ctx := c.Context()
	old, err := ci.Submit(ctx, submit("p", "old", "ok", "1"))
	c.must(err)
	_, err = watchUntilFinished(ctx, ci, old.Job)
	c.must(err)
	waits := submit("idle", "waits", "ok", "1")
	waits.Spec.WaitLimitMs = time.Hour.Milliseconds()
	waiting, err := ci.Submit(ctx, waits)
	c.must(err)

	wrong := c.Followers()[0]
	wrong.Stop()
	wrong.Ahead = 365 * 24 * time.Hour
	wrong.Start()
	c.Transfer(c.Client(c.Admin), wrong)

	if off := time.Until(c.submittedAt(ci, "new")).Abs(); off > near {
		t.Errorf("a job was submitted %v from now", off)
	}
	if job, err := ci.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: waiting.Job}); err != nil || job.State != pb.JobState_JOB_STATE_QUEUED {
		t.Errorf("the job that may wait for an hour: %v, %v", job, err)
	}
	if _, err := ci.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: old.Job}); err != nil {
		t.Errorf("the finished job: %v", err)
	}
	c.awaitWarning(c.Client(c.Admin, wrong), "ahead of the other nodes' clocks: correct it")
}

// awaitWarning waits for a warning in a node's status: each node compares the clocks by itself.
func (c *Cluster) awaitWarning(cl *client.Client, text string) {
	c.t.Helper()
	c.Wait("the warning "+text, func() bool {
		status, err := cl.Members().Status(c.Context(), &pb.StatusRequest{})
		c.must(err)
		return strings.Contains(status.Warning, text)
	})
}

// After all nodes were down for a while, the first new job gets the right submit time.
func TestTimeIsRightAfterAStopOfAllNodes(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{})
	c.NewPool("p", nil)
	ci := c.Client(c.NewClient("ci"))
	c.submittedAt(ci, "before")
	const down = 2 * time.Minute
	for _, n := range c.Nodes {
		n.Stop()
	}
	for _, n := range c.Nodes {
		n.Ahead = down
		n.Start()
	}
	if off := (time.Until(c.submittedAt(ci, "after")) - down).Abs(); off > near {
		t.Errorf("the first job after the stop was submitted %v from now", off)
	}
}

// The clocks of all nodes were two hours ahead, and were set right: the cluster's time still
// is ahead, and refuses submits. An operator sets it back.
func TestSetTime(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	const ahead = 2 * time.Hour
	c := Start(t, Options{Ahead: ahead})
	worker := c.NewPool("p", nil)
	ctx, submitter := c.Context(), c.NewClient("ci")
	ci, admin := c.Client(submitter), c.Client(c.Admin)
	early := submit("p", "early", "ok", "1")
	early.Key.CreatedMs += ahead.Milliseconds()
	waiting, err := ci.Submit(ctx, early)
	c.must(err)
	setTime := func() error { _, err := admin.Admin().SetTime(ctx, &pb.SetTimeRequest{}); return err }
	if err := setTime(); client.Reason(err) != reason.Refused {
		t.Errorf("a right time is set: %v", err)
	}

	for _, n := range c.Nodes {
		n.Stop()
	}
	for _, n := range c.Nodes {
		n.Ahead = 0
		n.Start()
	}
	if _, err := ci.Submit(ctx, submit("p", "new", "ok", "1")); client.Reason(err) != reason.TooOld {
		t.Errorf("a submit while the time is ahead: %v", err)
	}
	c.awaitWarning(admin, "run 'weir raft set-time'")
	c.must(setTime())
	if off := time.Until(c.submittedAt(ci, "new")).Abs(); off > near {
		t.Errorf("a job was submitted %v from now", off)
	}
	c.StartWorker(worker, "p", "w1", 1, NewBuilds())
	job, err := watchUntilFinished(ctx, ci, waiting.Job)
	c.must(err)
	if off := time.Until(time.UnixMilli(job.SubmittedMs)).Abs(); off > near || job.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("the job of before was submitted %v from now: %v", off, job.Outcome)
	}
	changes, err := admin.Admin().ListChanges(ctx, &pb.ListChangesRequest{})
	c.must(err)
	if !slices.ContainsFunc(changes.Changes, func(c *pb.Change) bool { return c.Action == "cluster.set-time" }) {
		t.Errorf("the audit has %v", changes.Changes)
	}
	c.CheckStates()
}
