package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/shellcmd"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// maxJobsNamed is the most jobs that one progress report of a drain lists.
	maxJobsNamed = 10
	// drainReminderInterval is how often a drain repeats its report while nothing changes.
	drainReminderInterval = 5 * time.Minute
)

// JobCluster is the part of a client.Client that is needed to list the jobs that workers run.
type JobCluster interface {
	Admin() pb.AdminServiceClient
	Jobs() pb.JobServiceClient
}

// RunningJob is a job with the worker and the start time of its current attempt.
type RunningJob struct {
	*pb.Job
	Worker  string
	Started time.Time
}

// ListRunningJobs returns the running jobs of a pool, or of all pools if pool is empty.
func ListRunningJobs(ctx context.Context, cl JobCluster, pool string) (jobs []RunningJob, err error) {
	request := &pb.ListJobsRequest{Pool: pool, States: []pb.JobState{pb.JobState_JOB_STATE_RUNNING}, Limit: 1000}
	for {
		page, err := cl.Jobs().ListJobs(ctx, request)
		if err != nil {
			return nil, err
		}
		for _, job := range page.Jobs {
			if len(job.Attempts) > 0 {
				last := job.Attempts[len(job.Attempts)-1]
				jobs = append(jobs, RunningJob{Job: job, Worker: last.Worker, Started: time.UnixMilli(last.StartedMs)})
			}
		}
		if page.NextBefore == 0 {
			return jobs, nil
		}
		request.Before = page.NextBefore
	}
}

// DrainReporter tells the user which jobs a drain waits for, and how to end them.
type DrainReporter struct {
	Env     *cmdenv.Env
	Cluster JobCluster
	Pool    string
	// ConnectFile is added as --connect to the commands that the report suggests. If it is empty,
	// the user knows which capability to use.
	ConnectFile string

	headline string
	named    map[uint64]bool // the jobs that have been listed since namedAt
	namedAt  time.Time
}

// ReportProgress prints headline if it has changed, followed by the jobs of the busy workers that
// it has not listed yet. While workers stay busy, it repeats the whole report every
// drainReminderInterval.
func (r *DrainReporter) ReportProgress(ctx context.Context, headline string, busy ...string) {
	now := r.Env.Now()
	isReminderDue := len(busy) > 0 && now.Sub(r.namedAt) >= drainReminderInterval
	if headline == r.headline && !isReminderDue {
		return
	}
	r.headline = headline
	if isReminderDue {
		r.named = map[uint64]bool{}
		r.namedAt = now
	}
	if len(busy) == 0 {
		r.Env.PrintWrapped("%s", headline)
		return
	}
	jobs, err := r.describeJobs(ctx, busy)
	if err != nil && ctx.Err() == nil {
		jobs += "\n  weir cannot name the jobs: " + ui.Clean(cmdenv.ErrorMessage(err))
	}
	r.Env.PrintWrapped("%s%s", headline, jobs)
}

// describeJobs lists the running jobs of the workers that have not been listed yet. Interactive
// jobs come first, because they may never end by themselves, and then the oldest.
func (r *DrainReporter) describeJobs(ctx context.Context, workers []string) (text string, err error) {
	jobs, err := ListRunningJobs(ctx, r.Cluster, r.Pool)
	if err != nil {
		return "", err
	}
	pool, err := r.Cluster.Admin().GetPool(ctx, &pb.GetPoolRequest{Name: r.Pool})
	if err != nil {
		return "", err
	}
	jobs = slices.DeleteFunc(jobs, func(j RunningJob) bool { return !slices.Contains(workers, j.Worker) })
	slices.SortStableFunc(jobs, func(a, b RunningJob) int {
		return cmp.Or(cmp.Compare(rankForReport(a), rankForReport(b)), a.Started.Compare(b.Started))
	})
	for _, job := range jobs[:min(len(jobs), maxJobsNamed)] {
		if r.named[job.Id] {
			continue
		}
		whole, err := r.Cluster.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: job.Id}) // ListJobs does not return specs
		if err != nil {
			return text, err
		}
		text += r.describeJob(job, whole.Spec, pool)
		r.named[job.Id] = true
	}
	if text != "" && len(jobs) > maxJobsNamed {
		text += fmt.Sprintf("\n  and %d more: see %s", len(jobs)-maxJobsNamed, r.formatCommand("jobs", "--pool", r.Pool, "--state", "running"))
	}
	return text, nil
}

func rankForReport(j RunningJob) int {
	if j.Interactive {
		return 0
	}
	return 1
}

func (r *DrainReporter) describeJob(job RunningJob, spec *pb.JobSpec, pool *pb.Pool) string {
	kind := "a build"
	switch {
	case shellcmd.IsShell(spec.GetCommand().GetArgv()), shellcmd.IsShell(spec.GetSandbox().GetCommand().GetArgv()):
		kind = "a shell"
	case spec.GetStreams():
		kind = "an interactive command"
	}
	return fmt.Sprintf("\n  job %d on %s: %s of client %s, %s old, time limit %s\n    to end it: %s",
		job.Id, ui.Clean(job.Worker), kind, ui.Clean(job.Client), ui.Short(r.Env.Now().Sub(job.Started)), ui.Short(findTimeLimit(spec, pool)),
		r.formatCommand("job", "cancel", fmt.Sprint(job.Id)))
}

// findTimeLimit returns a job's time limit, as the leader would compute it from the pool's current
// settings.
func findTimeLimit(spec *pb.JobSpec, pool *pb.Pool) time.Duration {
	limit := cmp.Or(spec.GetTimeLimitMs(), pool.GetEffective().GetTimeLimitMs())
	if limitMs := pool.GetConfig().GetTimeLimitMs(); limitMs > 0 {
		limit = min(limit, limitMs)
	}
	return time.Duration(limit) * time.Millisecond
}

func (r *DrainReporter) formatCommand(args ...string) string {
	if r.ConnectFile != "" {
		args = append(args, "--connect", r.ConnectFile)
	}
	return "`weir " + ui.Clean(ui.CommandLine(args)) + "`"
}
