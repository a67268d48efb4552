package web

import (
	"context"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// waitData says why a job waits. The template "wait" shows it, and chooses the advice by its fields.
type waitData struct {
	Why     string
	Ahead   uint64   // how many jobs are ahead of the job in the queue
	Details []string // more lines about Why

	LacksLeader    bool
	LacksWorker    bool // no connected worker can run the job
	AwaitsInactive bool // the workers that could run it take no jobs
	AwaitsAbsent   bool // it waits for a worker to connect again
	IsPaused       bool // the job's pool is paused
	IsBackoff      bool // an attempt has ended, and the job is not yet back in the queue
}

// explainWait says why a job waits. It returns nil if the job is running or has finished.
func explainWait(ctx context.Context, v *viewer, j *pb.Job) (*waitData, error) {
	d := &waitData{IsBackoff: j.State == pb.JobState_JOB_STATE_BACKOFF}
	if !d.IsBackoff && j.State != pb.JobState_JOB_STATE_QUEUED {
		return nil, nil
	}
	if v.leaderless.Load() {
		return &waitData{Why: "the cluster has no leader, and starts no jobs until it has one", LacksLeader: true}, nil
	}
	pools, _ := listPools(ctx, v.connection) // on an error, the advice is only less exact
	d.IsPaused = !d.IsBackoff && slices.ContainsFunc(pools, func(p *pb.Pool) bool { return p.Name == j.Pool && p.Pause != nil })
	r, err := cachedQuery(ctx, v.connection, fmt.Sprint("explain ", j.Id), func(ctx context.Context, cl *client.Client) (*pb.ExplainReply, error) {
		return cl.Jobs().Explain(ctx, &pb.ExplainRequest{Id: j.Id})
	})
	d.LacksWorker = r.GetCause() == pb.WaitCause_WAIT_CAUSE_NO_WORKER
	if v.JobsOnly {
		d.Why = describeWaitInPublic(j)
		return d, nil // after an error, only the warning is missing
	}
	d.Why = r.GetWhy()
	d.Details = r.GetDetails()
	d.AwaitsInactive = r.GetCause() == pb.WaitCause_WAIT_CAUSE_INACTIVE_WORKER
	d.AwaitsAbsent = r.GetCause() == pb.WaitCause_WAIT_CAUSE_ABSENT_WORKER
	if r.GetCause() == pb.WaitCause_WAIT_CAUSE_UNSPECIFIED { // otherwise the job's place does not matter
		d.Ahead = r.GetAhead()
	}
	return d, err
}

// describeWaitInPublic says why a job waits, from the job alone. The scheduler's explanation may name other
// clients and the operator's notes.
func describeWaitInPublic(j *pb.Job) string {
	last := lastAttempt(j)
	switch {
	case last == nil:
		return "no worker has started it yet"
	case j.AwaitsArtifacts:
		return fmt.Sprintf("the worker is still storing the artifacts of attempt %d", last.Number)
	case awaitsLateResult(j):
		return fmt.Sprintf("the worker of attempt %d may still report a result", last.Number)
	}
	return fmt.Sprintf("attempt %d has ended, and the next one has not started yet", last.Number)
}

// awaitsLateResult reports whether a job waits for the worker of its last attempt, not for another attempt.
func awaitsLateResult(j *pb.Job) bool {
	return j.State == pb.JobState_JOB_STATE_BACKOFF && j.NotBeforeMs == 0
}
