// Package rerun resubmits finished jobs, for the command line and the web pages. It refuses jobs
// that had secrets, because the cluster does not keep them and the new job would run without.
package rerun

import (
	"context"
	"errors"
	"fmt"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// ErrSecrets is returned for a job that had secrets.
var ErrSecrets = errors.New("it had secrets; submit it with weir submit --secret")

// RunningError is returned for a job that is not finished.
type RunningError struct{ Job *pb.Job }

func (e *RunningError) Error() string {
	return fmt.Sprintf("job %d is %s: it can be submitted again once it has finished", e.Job.Id, ui.State(e.Job))
}

// Submit submits a job again, with the same spec, pool and client. key returns the new request's
// key. If that is nil, each call creates a new job.
func Submit(ctx context.Context, cl *client.Client, id uint64, key func(*pb.Job) *pb.RequestKey) (*pb.SubmitReply, error) {
	j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
	switch {
	case err != nil:
		return nil, fmt.Errorf("job %d: %w", id, err)
	case j.State != pb.JobState_JOB_STATE_SETTLED:
		return nil, &RunningError{j}
	case j.Spec == nil:
		return nil, fmt.Errorf("job %d has a spec that this version of weir cannot read: upgrade weir", id)
	case j.Spec.Sealed != nil:
		return nil, ErrSecrets
	}
	j.Spec.CancelOnDisconnect = false // nobody follows it now
	r, err := cl.Submit(ctx, &pb.SubmitRequest{Pool: j.Pool, Spec: j.Spec, Client: j.Client, Key: key(j)})
	if err != nil {
		return nil, fmt.Errorf("submit job %d again: %w", id, err)
	}
	return r, nil
}
