package cistep

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// RequestKey returns the request key of a CI step's build. It depends on the build, because the entries
// of a matrix and the commands of a script often share the step's id. The cache key has a part of its
// own at the end, so that Submit can warn of builds that differ in nothing else.
func RequestKey(step string, req *pb.SubmitRequest, secretIDs []string) (string, error) {
	bare := proto.CloneOf(req.Spec)
	bare.Layers = nil // the same files may have been uploaded in others
	bare.CacheKey = ""
	spec, err := proto.MarshalOptions{Deterministic: true}.Marshal(bare)
	if err != nil {
		return "", fmt.Errorf("encode the job's spec: %w", err)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %s", step, req.Pool, secretIDs, spec))
	key := fmt.Sprintf("step-%x", sum[:16])
	if req.Spec.CacheKey == "" {
		return key, nil
	}
	sum = sha256.Sum256([]byte(req.Spec.CacheKey))
	return fmt.Sprintf("%s/cache-%x", key, sum[:8]), nil
}

// entryKey returns the request key of the build with a name, among those that share stepKey.
func entryKey(stepKey, name string) string {
	if name == "" {
		return stepKey
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s%s%x", stepKey, nameMark, sum[:16])
}

// nameMark separates the RequestKey from the hash of the build's name.
const nameMark = "/name-"

// stepKeyOf returns the RequestKey with which a job was submitted.
func stepKeyOf(j *pb.Job) string {
	key, _, _ := strings.Cut(fsm.OriginalKey(j.RequestKey), nameMark)
	return key
}

// isFirstAttempt reports whether the CI system says that this step has not been retried.
func isFirstAttempt() bool {
	return os.Getenv("GITHUB_RUN_ATTEMPT") == "1" || os.Getenv("BUILDKITE_RETRY_COUNT") == "0"
}

// variablesAdvice names the usual reason why the entries of a matrix submit equal builds.
const variablesAdvice = "the step's variables reach the job only with --env NAME=VALUE."

// Submit returns the job of a CI step, whose RequestKey is in req. Builds with different names are
// separate, except that a retry under a new name finds the step's only build. A build with secrets
// is found only under its own name: the values may differ, as between staging and production. Builds with
// different cache keys are always separate.
func Submit(ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.SubmitRequest, hasSecrets bool) (*pb.SubmitReply, error) {
	step, name := req.Key.Id, req.About.GetName()
	req.Key.Id = entryKey(step, name)
	if !isFirstAttempt() {
		earlier, err := listStepJobs(ctx, cl, req, step)
		if err != nil {
			return nil, err
		}
		earlier = slices.DeleteFunc(earlier, func(j *pb.Job) bool { return stepKeyOf(j) != step })
		only := onlyEntryKey(earlier)
		if only != "" && (!hasSecrets || earlier[0].About.GetName() == name) {
			req.Key.Id = only
		}
		if only != "" && earlier[0].About.GetName() != name {
			warnOfTwin(e, earlier[0], name)
		}
		return submitOrReplace(ctx, e, cl, req)
	}
	reply, err := submitOrReplace(ctx, e, cl, req)
	if err != nil {
		return nil, err
	}
	// Of two entries that submit at the same moment, at least one sees the other here.
	jobs, _ := listStepJobs(ctx, cl, req, step) // the job exists, and must be followed
	twin := slices.IndexFunc(jobs, func(j *pb.Job) bool { return j.Id != reply.Job })
	switch {
	case reply.Repeat:
		warnOfTwin(e, &pb.Job{Id: reply.Job, About: req.About}, name)
	case twin >= 0:
		warnOfTwin(e, jobs[twin], name)
	}
	return reply, nil
}

// warnOfTwin says that the step has already submitted the same build as twin.
func warnOfTwin(e *cmdenv.Env, twin *pb.Job, name string) {
	text := fmt.Sprintf("This step has already submitted the same build, as job %d", twin.Id)
	if other := twin.About.GetName(); other != name {
		text += fmt.Sprintf(" with the name %q", other)
	}
	e.WarnOnRunPage(text + ". If they should differ: " + variablesAdvice)
}

// listStepJobs returns the jobs of the same build as stepKey, with any name and cache key, the newest first.
func listStepJobs(ctx context.Context, cl *client.Client, req *pb.SubmitRequest, stepKey string) (jobs []*pb.Job, err error) {
	prefix, _, _ := strings.Cut(stepKey, "/")
	list := &pb.ListJobsRequest{Pool: req.Pool, Client: req.Client, RequestKeyPrefix: prefix}
	for {
		page, err := cl.Jobs().ListJobs(ctx, list)
		switch {
		case client.Refused(err): // the submit will say why
			return nil, nil
		case err != nil:
			return nil, err
		case len(page.Jobs) > 0 && page.Jobs[0].RequestKey == "": // an older node has ignored the prefix
			return nil, nil
		}
		jobs = append(jobs, page.Jobs...)
		if page.NextBefore == 0 {
			return jobs, nil
		}
		list.Before = page.NextBefore
	}
}

// onlyEntryKey returns the key under which all the jobs were first submitted, or "" if there is no such key.
func onlyEntryKey(jobs []*pb.Job) (only string) {
	for _, j := range jobs {
		key := fsm.OriginalKey(j.RequestKey)
		if only != "" && key != only {
			return ""
		}
		only = key
	}
	return only
}

// NoteOldResult says so if the job that a request key has found is over, so that nothing will be built.
func NoteOldResult(ctx context.Context, e *cmdenv.Env, cl *client.Client, id uint64) {
	j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
	if err != nil || j.State != pb.JobState_JOB_STATE_SETTLED { // following the job reports the error
		return
	}
	age := ui.Short(e.Now().Sub(time.UnixMilli(j.SettledMs)))
	e.WarnOnRunPage(fmt.Sprintf("Nothing runs again: this is the old result of job %d, which finished %s ago.", id, age))
}

// submitOrReplace returns an earlier try's job if it is unfinished or has succeeded, otherwise a new
// one. It leaves the last key that it used in req.
func submitOrReplace(ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.SubmitRequest) (*pb.SubmitReply, error) {
	first := req.Key.Id
	for {
		reply, err := cl.Submit(ctx, req)
		if err != nil || !reply.Repeat {
			return reply, err
		}
		replace, err := needsReplacing(ctx, e, cl, reply.Job)
		if err != nil {
			return nil, fmt.Errorf("read job %d, this step's earlier build: %w", reply.Job, err)
		}
		if !replace {
			return reply, nil
		}
		req.Key = &pb.RequestKey{Id: fsm.SuccessorKey(first, fsm.JobID(reply.Job)), CreatedMs: e.Now().UnixMilli()}
	}
}

// needsReplacing reports whether a job has finished and is not known to have succeeded. If the job is being
// cancelled, it waits for it to finish, so that two builds of a step never run at the same time.
func needsReplacing(ctx context.Context, e *cmdenv.Env, cl *client.Client, id uint64) (bool, error) {
	j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
	if err == nil && j.CancelRequested && j.State != pb.JobState_JOB_STATE_SETTLED {
		e.PrintStatus("waiting until this step's earlier build has stopped")
		e.ShowProgress("job %d is being cancelled", id)
		defer e.EndProgress()
		err = cl.Watch(ctx, &pb.WatchRequest{Id: id}, func(event *pb.JobEvent) error {
			j = event.Job
			return nil
		})
	}
	if why := client.Reason(err); why == reason.Expired || why == reason.NotFound {
		return true, nil
	}
	return j.GetState() == pb.JobState_JOB_STATE_SETTLED && j.GetOutcome().GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED, err
}
