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

	LacksLeader bool
	LacksWorker bool // no connected worker can run the job
	IsPaused    bool // the job's pool is paused
	IsBackoff   bool // an attempt has ended, and the job is not yet back in the queue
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
	for _, p := range pools {
		if p.Name == j.Pool && !d.IsBackoff {
			d.IsPaused = p.Pause != nil
			d.LacksWorker = lacksWorker(ctx, v, p, j)
		}
	}
	if v.JobsOnly {
		d.Why = describeWaitInPublic(j)
		return d, nil
	}
	r, err := cachedQuery(ctx, v.connection, fmt.Sprint("explain ", j.Id), func(ctx context.Context, cl *client.Client) (*pb.ExplainReply, error) {
		return cl.Jobs().Explain(ctx, &pb.ExplainRequest{Id: j.Id})
	})
	d.Why = r.GetWhy()
	d.Details = r.GetDetails()
	if !d.LacksWorker { // otherwise the job's place does not matter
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

// lacksWorker reports whether it is known that no connected worker of pool p can run a queued job.
func lacksWorker(ctx context.Context, v *viewer, p *pb.Pool, j *pb.Job) bool {
	if p.WorkersConnected == 0 || (p.Unrunnable > 0 && isUnrunnable(ctx, v.connection, j)) {
		return true
	}
	mayListWorkers := !v.OwnJobsOnly()
	if !mayListWorkers || len(j.Spec.GetLabels()) == 0 || p.WorkersConnected == p.WorkersKnown {
		return false
	}
	// The cluster does not count a job as unrunnable if a disconnected worker has its labels.
	query := func(ctx context.Context, cl *client.Client) (*pb.ListWorkersReply, error) {
		return cl.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: p.Name})
	}
	list, err := cachedQuery(ctx, v.connection, "workers of pool "+p.Name, query)
	isSuitable := func(w *pb.Worker) bool { return w.Connected && hasLabels(w, j.Spec.Labels) }
	return err == nil && !slices.ContainsFunc(list.Workers, isSuitable)
}

// isUnrunnable reports whether the cluster lists a job among those that no worker can run.
func isUnrunnable(ctx context.Context, a *connection, j *pb.Job) bool {
	list, err := cachedQuery(ctx, a, fmt.Sprint("unrunnable ", j.Id), func(ctx context.Context, cl *client.Client) (*pb.ListJobsReply, error) {
		return cl.Jobs().ListJobs(ctx, &pb.ListJobsRequest{Pool: j.Pool, Client: j.Client, Unrunnable: true, Before: j.Id + 1, Limit: 1})
	})
	return err == nil && len(list.Jobs) > 0 && list.Jobs[0].Id == j.Id
}

func hasLabels(w *pb.Worker, labels []*pb.Label) bool {
	for _, want := range labels {
		if !slices.ContainsFunc(w.Labels, func(l *pb.Label) bool { return l.Name == want.Name && l.Value == want.Value }) {
			return false
		}
	}
	return true
}
