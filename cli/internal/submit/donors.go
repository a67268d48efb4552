package submit

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

var (
	// errEvictedDonor means that a submit was refused, perhaps because a donor has just been evicted.
	errEvictedDonor = errors.New("the cluster lacks a part of the upload")
	// errDamagedDonor means that a job has finished without starting its command.
	errDamagedDonor = errors.New("the cluster has lost a part of the upload")
)

// uploadAndSubmit runs a job. If the cluster loses one of its donors, it starts again without donors.
func (o *Options) uploadAndSubmit(
	ctx context.Context,
	e *cmdenv.Env,
	cl *client.Client,
	req *pb.SubmitRequest,
	secrets map[string][]byte,
) error {
	first := proto.CloneOf(req)
	if err := o.completeRequest(ctx, e, cl, first); err != nil {
		return err
	}
	err := o.submitAndFollow(ctx, e, cl, first, secrets)
	o.replacesJob = errors.Is(err, errDamagedDonor)
	if !o.replacesJob && !errors.Is(err, errEvictedDonor) {
		return err
	}
	if o.replacesJob {
		e.PrintStatus("%v; sending it again for a new job", err)
		req.Key = client.NewRequestKey(e.Now())
	}
	firstUpload := o.files.IdentifyUpload()
	o.files.ReplacesDonors = true
	if err := o.completeRequest(ctx, e, cl, req); err != nil {
		return err
	}
	if o.replacesJob && o.files.IdentifyUpload() != firstUpload {
		return cmdenv.WithExitCode(cmdenv.ExitLost, fmt.Errorf("%w, and the files have changed since: run the command again", err))
	}
	return o.submitAndFollow(ctx, e, cl, req, secrets)
}

// giveUpDonors reports whether the job of weir exec, which may be nil, has failed with err because the cluster has lost
// one of its donors. The next upload then has none.
func (o *Options) giveUpDonors(ctx context.Context, cl *client.Client, req *pb.SubmitRequest, job *pb.Job, err error) bool {
	if o.files.ReplacesDonors || len(req.Spec.Layers.GetDonors()) == 0 || ctx.Err() != nil {
		return false
	}
	isEvicted := job == nil && client.Reason(err) == reason.NotFound
	o.files.ReplacesDonors = isEvicted || (o.mayReplaceJob(req.Spec, job) && o.files.HasLostDonor(ctx, cl, req))
	return o.files.ReplacesDonors
}

// mayReplaceJob reports whether a job has ended before its command started, and a new job may take its place.
// A request key and --at-most-once promise one job.
// With a concurrency key, the new job could run after that of a newer commit.
func (o *Options) mayReplaceJob(spec *pb.JobSpec, job *pb.Job) bool {
	hasFailed := job.GetOutcome().GetKind() == pb.OutcomeKind_OUTCOME_WORKER_ERROR
	mayHaveStarted := func(a *pb.Attempt) bool { return a.Outcome.GetCommand() != pb.CommandState_COMMAND_STATE_NOT_STARTED }
	if !hasFailed || slices.ContainsFunc(job.Attempts, mayHaveStarted) {
		return false
	}
	promisesOneJob := o.requestKey != "" || spec.AtMostOnce
	return !promisesOneJob && spec.Concurrency == nil
}
