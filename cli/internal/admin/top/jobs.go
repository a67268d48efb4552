package top

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/jobs/joblookup"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const (
	maxRunningJobs = 50
	maxOwnQueued   = 10 // small, because each job needs a call to learn why it waits
)

// sampleRunning reads the newest running jobs.
func (s *sampler) sampleRunning(ctx context.Context, next *Sample) error {
	running := int64(0)
	for _, p := range next.Pools {
		running += p.Running
	}
	if running == 0 {
		return nil
	}
	r, err := s.cluster.Jobs().ListJobs(ctx, &pb.ListJobsRequest{
		Pool: s.pool, States: []pb.JobState{pb.JobState_JOB_STATE_RUNNING}, Limit: uint32(min(running, maxRunningJobs)), WithShared: true,
	})
	next.Running = r.GetJobs()
	joblookup.AddProjects(ctx, s.cluster.Jobs(), next.Running)
	return err
}

// sampleQueues reads the waiting jobs that come next in each pool, and its clients' shares.
func (s *sampler) sampleQueues(ctx context.Context, next *Sample) error {
	var unknown []uint64
	longestFirst := slices.SortedStableFunc(slices.Values(next.Pools), func(a, b *pb.Pool) int { return cmp.Compare(b.Queued, a.Queued) })
	for _, p := range longestFirst {
		if p.Queued+p.Running == 0 || len(next.Queue) == maxQueues {
			continue
		}
		view, err := s.cluster.Admin().ShowPool(ctx, &pb.ShowPoolRequest{Name: p.Name, Limit: maxJobsPerQueue})
		if err != nil {
			return err
		}
		next.Queue[p.Name] = view
		for _, q := range view.Queue {
			next.Waiting[q.Job] = s.last.Waiting[q.Job]
			if next.Waiting[q.Job] == nil {
				unknown = append(unknown, q.Job)
			}
		}
	}
	maps.Copy(next.Waiting, joblookup.ByID(ctx, s.cluster.Jobs(), unknown))
	return nil
}

// sampleOwnQueue replaces sampleQueues if the capability sees only its own client's jobs and shared
// jobs.
func (s *sampler) sampleOwnQueue(ctx context.Context, next *Sample) error {
	r, err := s.cluster.Jobs().ListJobs(ctx, &pb.ListJobsRequest{
		Pool: s.pool, States: []pb.JobState{pb.JobState_JOB_STATE_QUEUED, pb.JobState_JOB_STATE_BACKOFF}, Limit: maxOwnQueued, WithShared: true,
	})
	if err != nil {
		return err
	}
	for _, j := range slices.Backward(r.Jobs) {
		explained, err := s.cluster.Jobs().Explain(ctx, &pb.ExplainRequest{Id: j.Id})
		if err != nil && client.Reason(err) != reason.Expired {
			return err
		}
		if next.Queue[j.Pool] == nil {
			next.Queue[j.Pool] = &pb.PoolView{}
		}
		view := next.Queue[j.Pool]
		view.Queue = append(view.Queue, &pb.JobView{
			Job: j.Id, Client: j.Client, Urgent: j.Urgent, Slots: j.Slots, SubmittedMs: j.SubmittedMs, Why: explained.GetWhy(),
		})
		next.Waiting[j.Id] = j
	}
	return nil
}

// runningLines lists the running jobs, the longest running first.
func runningLines(s Sample, width int) []string {
	more := -int64(len(s.Running))
	for _, p := range s.Pools {
		more += p.Running
	}
	var rows [][]string
	for _, j := range slices.Backward(s.Running) {
		if len(j.Attempts) > 0 {
			a := j.Attempts[len(j.Attempts)-1]
			rows = append(rows, append([]string{fmt.Sprint(j.Id), j.Pool, j.Client, a.Worker, s.formatAge(a.StartedMs)}, ui.JobCells(j)...))
		}
	}
	return s.listJobs("running", more, ui.FitColumns(slices.Concat([]ui.Column{
		{Title: "RUNNING"},
		{Title: "POOL", Room: 10, DropOrder: 2},
		{Title: "CLIENT", Room: 10, DropOrder: 1},
		{Title: "WORKER", Room: 12},
		{Title: "FOR"},
	}, ui.JobColumns), rows, width))
}

// queueLines lists waiting jobs in queue order, taking one from each pool in turn. The reason why
// a job waits stands below it.
func queueLines(s Sample, width int) []string {
	more := int64(0)
	for _, p := range s.Pools {
		more += p.Queued
	}
	var rows [][]string
	var reasons []string
	for i := range maxJobsPerQueue {
		for _, p := range s.Pools {
			if queue := s.Queue[p.Name].GetQueue(); i < len(queue) {
				q := queue[i]
				rows = append(rows, append([]string{fmt.Sprint(q.Job), p.Name, q.Client, s.formatAge(q.SubmittedMs)}, ui.JobCells(s.Waiting[q.Job])...))
				reasons = append(reasons, describeWait(q))
			}
		}
	}
	table := ui.FitColumns(slices.Concat([]ui.Column{
		{Title: "QUEUED"}, {Title: "POOL", Room: 10}, {Title: "CLIENT", Room: 10, DropOrder: 1}, {Title: "AGE"},
	}, ui.JobColumns), rows, width)
	for i, why := range reasons {
		for _, line := range ui.Wrap(why, width-2) {
			table[i+1] += "\n  " + line
		}
	}
	return s.listJobs("waiting", more-int64(len(rows)), table)
}

func describeWait(q *pb.JobView) string {
	why := q.Why
	if q.Slots > 1 {
		why = ui.Count(int(q.Slots), "slot", "slots") + "; " + why
	}
	if q.Urgent {
		why = "urgent; " + why
	}
	return why
}

// listJobs finishes a table of jobs. more is the number of jobs that are not listed, for which it
// adds a last line. If the table has no rows, it returns a sentence instead.
func (s Sample) listJobs(state string, more int64, table []string) []string {
	switch isEmpty := len(table) == 1; {
	case more <= 0 && isEmpty:
		return []string{"no jobs are " + state}
	case more <= 0:
		return table
	case isEmpty && s.OwnJobsOnly:
		return []string{fmt.Sprintf("%s %s, none of them yours", ui.Count(int(more), "job is", "jobs are"), state)}
	case isEmpty:
		return []string{ui.Count(int(more), "job is", "jobs are") + " " + state}
	}
	return append(table, fmt.Sprintf(moreFormat, more))
}

func (s Sample) formatAge(ms int64) string { return ui.Short(s.At.Sub(time.UnixMilli(ms))) }
