package jobview

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// ParseID parses a job id, with or without a leading #.
func ParseID(text string) (uint64, error) {
	id, err := strconv.ParseUint(strings.TrimPrefix(text, "#"), 10, 64)
	if err != nil || id == 0 {
		return 0, cmdenv.UsageError("%q is not a job id: want a number, as in `weir jobs`", text)
	}
	return id, nil
}

func ParseIDs(texts []string) (ids []uint64, err error) {
	for _, text := range texts {
		id, err := ParseID(text)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

func FormatID(id uint64) string { return strconv.FormatUint(id, 10) }

// LastAttempt returns the job's latest attempt, or nil if the job has never started.
func LastAttempt(j *pb.Job) *pb.Attempt {
	if len(j.Attempts) == 0 {
		return nil
	}
	return j.Attempts[len(j.Attempts)-1]
}

func IsWaiting(j *pb.Job) bool {
	return j.State == pb.JobState_JOB_STATE_QUEUED || j.State == pb.JobState_JOB_STATE_BACKOFF
}

// DescribeWaiting says where a waiting job is in its queue.
func DescribeWaiting(ev *pb.JobEvent) string {
	if ev.Ahead > 0 {
		return fmt.Sprintf("job %d is waiting behind %s", ev.Job.Id, ui.Count(int(ev.Ahead), "job", "jobs"))
	}
	return fmt.Sprintf("job %d is waiting", ev.Job.Id)
}

func attemptDuration(a *pb.Attempt) time.Duration {
	return time.Duration(max(a.EndedMs-a.StartedMs, 0)) * time.Millisecond
}

// jobPageTimeout is how long a command waits to learn the address of a job's page.
const jobPageTimeout = time.Second

// PageURL returns the URL of a job's page, or "" if the cluster has no web URL or does not answer.
func PageURL(ctx context.Context, cl *client.Client, job uint64) string {
	ctx, cancel := context.WithTimeout(ctx, jobPageTimeout)
	defer cancel()
	r, err := cl.Admin().GetSettings(ctx, &pb.GetSettingsRequest{})
	if err != nil || r.WebUrl == "" {
		return ""
	}
	return fmt.Sprintf("%s/job/%d", r.WebUrl, job)
}

// DescribeArtifacts summarizes a job's artifacts, which may have been deleted or have expired.
// j.Artifacts must not be nil.
func DescribeArtifacts(j *pb.Job) string {
	if j.Artifacts.Deleted {
		return "deleted (they were " + ui.Size(j.Artifacts.Bytes) + ")"
	}
	if j.Artifacts.Bundle == "" {
		return "expired (they were " + ui.Size(j.Artifacts.Bytes) + ")"
	}
	text := fmt.Sprintf("%s; `weir job artifacts %d` lists them", ui.Size(j.Artifacts.Bytes), j.Id)
	if missing := j.Artifacts.LeftOutFiles; missing > 0 {
		text += "; " + ui.DescribeLeftOut(missing)
	}
	return text
}

// lostArtifactsTimeout is how long a command waits to learn whether artifacts are lost.
const lostArtifactsTimeout = 3 * time.Second

// AreArtifactsLost reports whether the cluster says that it cannot read the artifacts that a job's record lists,
// as after a restore onto new nodes.
func AreArtifactsLost(ctx context.Context, e *cmdenv.Env, cl *client.Client, j *pb.Job) bool {
	if e.Stale || j.GetArtifacts().GetBundle() == "" { // artifacts need a leader
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, lostArtifactsTimeout)
	defer cancel()
	artifacts, err := cl.OpenArtifacts(ctx, j.Id)
	if err == nil {
		_, err = artifacts.Entries(ctx)
	}
	return client.Reason(err) == reason.Expired
}

// FindJobs fills a page with several requests, because a node returns an incomplete page
// after searching many jobs. Pages start below an id, so that new jobs do not shift them.
func FindJobs(ctx context.Context, cl *client.Client, req *pb.ListJobsRequest) (*pb.ListJobsReply, error) {
	return FindJobsWhere(ctx, cl, req, func(*pb.Job) bool { return true })
}

// FindJobsWhere is like FindJobs, but also filters the jobs on the client with isWanted.
func FindJobsWhere(
	ctx context.Context,
	cl *client.Client,
	req *pb.ListJobsRequest,
	isWanted func(*pb.Job) bool,
) (*pb.ListJobsReply, error) {
	found := &pb.ListJobsReply{}
	for want := req.Limit; ; {
		page, err := cl.Jobs().ListJobs(ctx, req)
		if err != nil {
			return nil, err
		}
		found.NextBefore = page.NextBefore
		found.SharedClients = page.SharedClients
		for _, j := range page.Jobs {
			if isWanted(j) {
				found.Jobs = append(found.Jobs, j)
			}
		}
		if page.NextBefore == 0 || uint32(len(found.Jobs)) >= want {
			return found, nil
		}
		req.Before = page.NextBefore
		req.Limit = want - uint32(len(found.Jobs))
	}
}

// NameJobs returns a text such as "job 7" or "jobs 7, 9".
func NameJobs(ids []uint64) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = strconv.FormatUint(id, 10)
	}
	if len(ids) == 1 {
		return "job " + texts[0]
	}
	return "jobs " + strings.Join(texts, ", ")
}
