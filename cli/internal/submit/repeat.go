package submit

import (
	"context"
	"slices"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/submit/cistep"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// submitFunc submits a job, or finds the job of an earlier try. It leaves the key and the spec that it
// used last in the request.
type submitFunc func(context.Context) (*pb.SubmitReply, error)

// prepareSubmit returns a submitFunc that also finds a job that an earlier release has submitted with another spec.
func (o *Options) prepareSubmit(
	ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.SubmitRequest, secrets map[string][]byte,
) (submitFunc, error) {
	spec070, spec080 := o.files.MakeEarlierSpecs(req.Spec)
	earlier := slices.DeleteFunc([]*pb.JobSpec{spec080, spec070}, func(spec *pb.JobSpec) bool { return spec == nil })
	for _, spec := range earlier {
		if err := o.secrets.Seal(ctx, e, cl, &pb.SubmitRequest{Pool: req.Pool, Spec: spec}, secrets); err != nil {
			return nil, err
		}
	}
	return func(ctx context.Context) (*pb.SubmitReply, error) {
		if o.ciStep != "" {
			step := cistep.Step{ID: o.ciStep, SecretIDs: o.secrets.SortedIDs(), Spec070: spec070, Spec080: spec080, ReplacesJob: o.replacesJob}
			return step.Submit(ctx, e, cl, req)
		}
		reply, err := cl.Submit(ctx, req)
		for _, spec := range earlier {
			if client.Reason(err) == reason.Conflict {
				req.Spec = spec
				reply, err = cl.Submit(ctx, req)
			}
		}
		return reply, err
	}, nil
}
