package cli

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// parseJobID parses a job id, with or without a leading #.
func parseJobID(text string) (uint64, error) {
	id, err := strconv.ParseUint(strings.TrimPrefix(text, "#"), 10, 64)
	if err != nil || id == 0 {
		return 0, usageError("%q is not a job id: want a number, as in `weir jobs`", text)
	}
	return id, nil
}

func parseJobIDs(texts []string) (ids []uint64, err error) {
	for _, text := range texts {
		id, err := parseJobID(text)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

func formatJobID(id uint64) string { return strconv.FormatUint(id, 10) }

func lastAttempt(j *pb.Job) *pb.Attempt {
	if len(j.Attempts) == 0 {
		return nil
	}
	return j.Attempts[len(j.Attempts)-1]
}

func isWaiting(j *pb.Job) bool {
	return j.State == pb.JobState_JOB_STATE_QUEUED || j.State == pb.JobState_JOB_STATE_BACKOFF
}

// describeWaiting says where a waiting job is in its queue.
func describeWaiting(ev *pb.JobEvent) string {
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

// jobPageURL returns the URL of a job's page, or "" if the cluster has no web URL or does not answer.
func jobPageURL(ctx context.Context, cl *client.Client, job uint64) string {
	ctx, cancel := context.WithTimeout(ctx, jobPageTimeout)
	defer cancel()
	r, err := cl.Admin().GetSettings(ctx, &pb.GetSettingsRequest{})
	if err != nil || r.WebUrl == "" {
		return ""
	}
	return fmt.Sprintf("%s/job/%d", r.WebUrl, job)
}
