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

// RequestKey returns the request key of a CI step's build. The key hashes the build's spec as well
// as the step's id, because the entries of a CI matrix and the commands of a script often share
// that id. The cache key is hashed into a separate suffix, so that Submit can warn about builds
// that differ only in their cache keys.
func RequestKey(step string, req *pb.SubmitRequest, secretIDs []string) (string, error) {
	bare := proto.CloneOf(req.Spec)
	bare.Layers = nil // Ignore the layers: another upload may have split the same files into different layers.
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

// entryKey returns the request key of a named build: stepKey followed by a hash of the name. For a
// build without a name it returns stepKey.
func entryKey(stepKey, name string) string {
	if name == "" {
		return stepKey
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s%s%x", stepKey, nameMark, sum[:16])
}

// nameMark separates the RequestKey from the hash of the build's name.
const nameMark = "/name-"

// stepKeyOf returns the key that RequestKey computed for a job, without the suffixes that were
// added later, such as the hash of its name.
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

// Submit submits the build of a CI step, or finds the job of an earlier attempt of the step. req
// must hold the key from RequestKey.
//
// Builds with different names normally get separate jobs. The exception is a retried step that has
// submitted the build under only one name: the retry finds that job even under a new name. The
// exception does not apply to builds with secrets, whose values may differ, as between staging and
// production. Builds with different cache keys always get separate jobs.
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
			warnOfDuplicate(e, earlier[0], name)
		}
		return submitOrReplace(ctx, e, cl, req)
	}
	reply, err := submitOrReplace(ctx, e, cl, req)
	if err != nil {
		return nil, err
	}
	// Look for duplicates after submitting. If two matrix entries submit at the same moment, at
	// least one of them then sees the other's job.
	// Ignore errors: the job has been submitted, so the caller must get the reply and follow it.
	jobs, _ := listStepJobs(ctx, cl, req, step)
	duplicate := slices.IndexFunc(jobs, func(j *pb.Job) bool { return j.Id != reply.Job })
	switch {
	case reply.Repeat:
		warnOfDuplicate(e, &pb.Job{Id: reply.Job, About: req.About}, name)
	case duplicate >= 0:
		warnOfDuplicate(e, jobs[duplicate], name)
	}
	return reply, nil
}

// warnOfDuplicate warns that the CI step has already submitted an identical build, which is the job
// duplicate.
func warnOfDuplicate(e *cmdenv.Env, duplicate *pb.Job, name string) {
	text := fmt.Sprintf("This step has already submitted the same build, as job %d", duplicate.Id)
	if other := duplicate.About.GetName(); other != name {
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
		case client.Refused(err): // Ignore the refusal here: the submit that follows will report the reason.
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

// onlyEntryKey returns the original request key that all the jobs share. It returns "" if their
// keys differ or there are no jobs.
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

// NoteOldResult warns that nothing will be built if the job has already finished. It is called when
// a request key has matched an existing job.
func NoteOldResult(ctx context.Context, e *cmdenv.Env, cl *client.Client, id uint64) {
	j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
	if err != nil || j.State != pb.JobState_JOB_STATE_SETTLED {
		// An error is ignored here, because the caller gets it again when it follows the job.
		return
	}
	age := ui.Short(e.Now().Sub(time.UnixMilli(j.SettledMs)))
	e.WarnOnRunPage(fmt.Sprintf("Nothing runs again: this is the old result of job %d, which finished %s ago.", id, age))
}

// submitOrReplace submits req. If the request key matches an earlier job that is unfinished or has
// succeeded, it returns that job. Otherwise it submits a new job under a derived key. It leaves the
// last key that it used in req.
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
