package cistep

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/kinds"
)

const (
	maxMatrixEntries = 256 // GitHub's limit
	maxParallelReads = 16
)

// variablesAdvice names the usual reason why the entries of a matrix submit equal builds.
const variablesAdvice = "the step's variables reach the job only with --env NAME=VALUE."

// warnOfDuplicate warns that the CI step has already submitted an identical build, which is the job
// duplicate.
func warnOfDuplicate(e *cmdenv.Env, duplicate *pb.Job, name string) {
	text := fmt.Sprintf("This step has already submitted the same build, as job %d", duplicate.Id)
	if other := duplicate.About.GetName(); other != name {
		text += fmt.Sprintf(" with the name %q", other)
	}
	e.WarnOnRunPage(text + ". If they should differ: " + variablesAdvice)
}

// findDuplicate returns another job of the step that differs from the job own at most in its name and
// its cache key, or nil. It ignores errors, because own has been submitted and must be followed.
func (s Step) findDuplicate(ctx context.Context, cl *client.Client, req *pb.SubmitRequest, key string, own uint64) *pb.Job {
	jobs, _ := listStepJobs(ctx, cl, req, key)
	if i := slices.IndexFunc(jobs, func(j *pb.Job) bool { return j.Id != own }); i >= 0 {
		return jobs[i]
	}
	if len(req.Spec.Caches) == 0 {
		return nil
	}
	// A job with another cache key has an unrelated request key, and only its spec shows the cache key.
	similar := slices.DeleteFunc(listSimilarJobs(ctx, cl, req), func(j *pb.Job) bool { return j.Id == own })
	isDuplicate := make([]bool, len(similar))
	var reads errgroup.Group
	reads.SetLimit(maxParallelReads)
	for i, listed := range similar {
		reads.Go(func() error {
			j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: listed.Id})
			if err != nil {
				return err
			}
			otherKey, err := s.makeKeyWithCache(req.Pool, req.Spec, j.Spec.GetCacheKey())
			isDuplicate[i] = err == nil && otherKey == stepKeyOf(listed)
			return err
		})
	}
	_ = reads.Wait()
	if i := slices.Index(isDuplicate, true); i >= 0 {
		return similar[i]
	}
	return nil
}

// listSimilarJobs returns the recent jobs of CI steps that have the project, ref, commits and command
// of req, the newest first. It returns nil after an error.
func listSimilarJobs(ctx context.Context, cl *client.Client, req *pb.SubmitRequest) []*pb.Job {
	page, _ := cl.Jobs().ListJobs(ctx, &pb.ListJobsRequest{
		Pool: req.Pool, Client: req.Client, RequestKeyPrefix: keyPrefix, CacheHint: jobkind.CacheHint(req.Spec), Ref: req.About.GetRef(),
		MaxAgeMs: fsm.KeyWindow, Limit: maxMatrixEntries,
	})
	summary := kinds.Summarize(req.Spec)
	return slices.DeleteFunc(page.GetJobs(), func(j *pb.Job) bool { return !proto.Equal(j.Summary, summary) })
}
