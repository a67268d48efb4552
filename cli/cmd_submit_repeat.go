package cli

import (
	"context"

	"github.com/weirbuild/weir/cli/internal/cistep"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// submitFunc submits a job, or finds the job of an earlier try. It leaves the key and the spec that it
// used last in the request.
type submitFunc func(context.Context) (*pb.SubmitReply, error)

// prepareSubmit returns a submitFunc that also finds a job that release 0.7.0 has submitted with another spec.
func (o *submitOptions) prepareSubmit(
	ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.SubmitRequest, secrets map[string][]byte,
) (submitFunc, error) {
	spec070 := o.files.MakeSpecOf070(req.Spec)
	if spec070 != nil {
		if err := o.secrets.Seal(ctx, e, cl, &pb.SubmitRequest{Pool: req.Pool, Spec: spec070}, secrets); err != nil {
			return nil, err
		}
	}
	return func(ctx context.Context) (*pb.SubmitReply, error) {
		if o.ciStep != "" {
			step := cistep.Step{ID: o.ciStep, SecretIDs: o.secrets.SortedIDs(), Spec070: spec070}
			return step.Submit(ctx, e, cl, req)
		}
		reply, err := cl.Submit(ctx, req)
		if client.Reason(err) != reason.Conflict || spec070 == nil {
			return reply, err
		}
		req.Spec = spec070
		return cl.Submit(ctx, req)
	}, nil
}
