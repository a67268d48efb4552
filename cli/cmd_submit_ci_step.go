package cli

import (
	"context"
	"crypto/sha256"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// stepKey returns the request key of a CI step's build. It depends on the build, because the entries
// of a matrix and the commands of a script often share the step's id.
func stepKey(step string, req *pb.SubmitRequest, secretIDs []string) (string, error) {
	bare := proto.CloneOf(req.Spec)
	bare.Layers = nil // the same files may have been uploaded in others
	spec, err := proto.MarshalOptions{Deterministic: true}.Marshal(bare)
	if err != nil {
		return "", fmt.Errorf("encode the job's spec: %w", err)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %s", step, req.Pool, secretIDs, spec))
	return fmt.Sprintf("step-%x", sum[:16]), nil
}

// submitStep returns the job of a CI step: an earlier try's job if it is unfinished or has succeeded,
// otherwise a new one. It leaves the last key that it used in req.
func (e *env) submitStep(ctx context.Context, cl *client.Client, req *pb.SubmitRequest) (*pb.SubmitReply, error) {
	first := req.Key.Id
	for {
		reply, err := cl.Submit(ctx, req)
		if err != nil || !reply.Repeat {
			return reply, err
		}
		replace, err := e.needsReplacing(ctx, cl, reply.Job)
		if err != nil {
			return nil, fmt.Errorf("read job %d, this step's earlier build: %w", reply.Job, err)
		}
		if !replace {
			return reply, nil
		}
		req.Key = &pb.RequestKey{Id: fsm.SuccessorKey(first, fsm.JobID(reply.Job)), CreatedMs: e.now().UnixMilli()}
	}
}

// needsReplacing reports whether a job has finished and is not known to have succeeded. If the job is being
// cancelled, it waits for it to finish, so that two builds of a step never run at the same time.
func (e *env) needsReplacing(ctx context.Context, cl *client.Client, id uint64) (bool, error) {
	j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
	if err == nil && j.CancelRequested && j.State != pb.JobState_JOB_STATE_SETTLED {
		e.printStatus("waiting until this step's earlier build has stopped")
		e.showProgress("job %d is being cancelled", id)
		defer e.endProgress()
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
