package web

import (
	"context"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/cli/internal/jobs/joblookup"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// jobLine is what every list says about a job. The templates "job-title" and "job-source" show it.
type jobLine struct {
	Root                   string
	ID                     uint64
	Title                  string
	Named                  bool   // Title is a name, not a command
	Repo, ShortRepo        string // empty without a repository
	Ref, ShortCommit, Hint string
	Project                string // the name of the uploaded project, such as acme/api
	ShownHint              string // Hint, unless Project stands for it or it is a workspace's
	RerunOf                uint64
	SharedBy               string // the owner, if the viewer sees the job only because it is shared
	Owner                  string // the job's client, unless the viewer is that client
}

func newJobLine(p *page, j *pb.Job) jobLine {
	l := jobLine{
		Root:        p.Root,
		ID:          j.Id,
		Title:       ui.JobTitle(j),
		Named:       j.GetAbout().GetName() != "",
		Repo:        j.GetSummary().GetRepository(),
		Ref:         j.GetAbout().GetRef(),
		ShortCommit: ui.ShortCommit(j),
		Hint:        j.CacheHint,
		RerunOf:     j.GetAbout().GetRerunOf(),
		SharedBy:    sharingClient(j),
	}
	if l.SharedBy != "" || !p.Viewer.OwnJobsOnly() {
		l.Owner = j.Client
	}
	l.Project = ui.JobProject(j)
	if l.Project == "" {
		l.ShownHint = ui.ShownHint(j.CacheHint)
	}
	if l.Title == "" {
		l.Title = fmt.Sprint("job ", j.Id)
	}
	if l.Repo != "" {
		l.ShortRepo = ui.ShortRepository(l.Repo)
	}
	return l
}

// jobRow is a waiting or running job: its place in the pool, and what it is.
type jobRow struct {
	*pb.JobView
	Pool    string
	Details *pb.Job
}

// newJobRow makes a row from a job alone. The row lacks what only a pool's queue reports, such as
// why the job waits.
func newJobRow(j *pb.Job) jobRow {
	view := &pb.JobView{Job: j.Id, Client: j.Client, Urgent: j.Urgent, Slots: ui.SlotsOf(j), SubmittedMs: j.SubmittedMs}
	if last := lastAttempt(j); j.State == pb.JobState_JOB_STATE_RUNNING {
		view.Worker = last.GetWorker()
		view.StartedMs = last.GetStartedMs()
	}
	return jobRow{view, j.Pool, j}
}

func rowsOfViews(pool string, views []*pb.JobView) (rows []jobRow) {
	for _, j := range views {
		rows = append(rows, jobRow{j, pool, &pb.Job{Id: j.Job, CacheHint: j.CacheHint}})
	}
	return rows
}

// describeRows adds names and sources to rows from the queues.
func describeRows(ctx context.Context, cl *client.Client, lists ...[]jobRow) {
	const maxJobs = 100 // each job costs a call to the cluster
	var ids []uint64
	for _, row := range slices.Concat(lists...) {
		ids = append(ids, row.Job)
	}
	found := joblookup.ByID(ctx, cl.Jobs(), ids[:min(len(ids), maxJobs)])
	for _, rows := range lists {
		for i, row := range rows {
			if j := found[row.Job]; j != nil {
				rows[i].Details = j
			}
		}
	}
}

// listRows lists the newest jobs that match req, and reports whether there are more. Unless
// req.Stale is set, it adds to the oldest few waiting jobs the reason why they wait.
func listRows(ctx context.Context, cl *client.Client, req *pb.ListJobsRequest) (rows []jobRow, more bool, err error) {
	const maxExplained = 5
	want := int(req.Limit)
	req.Limit++
	list, err := findJobs(ctx, cl, req)
	if err != nil {
		return nil, false, err
	}
	shown := list.Jobs[:min(len(list.Jobs), want)]
	joblookup.AddProjects(ctx, cl.Jobs(), shown)
	for _, j := range shown {
		rows = append(rows, newJobRow(j))
	}
	for _, row := range rows[max(len(rows)-maxExplained, 0):] {
		if row.StartedMs == 0 && !req.Stale {
			// on an error, the row is shown without a reason
			r, _ := cl.Jobs().Explain(ctx, &pb.ExplainRequest{Id: row.Job})
			row.Why = r.GetWhy()
		}
	}
	return rows, len(list.Jobs) > want, nil
}
