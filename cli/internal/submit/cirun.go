package submit

import (
	"context"
	"os"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobspec"
	"github.com/weirbuild/weir/cli/internal/submit/cistep"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// addCIRun makes a command of weir run --ci a step of the CI run, if there is one.
func (o *Options) addCIRun(spec *pb.JobSpec) {
	isRunWithCI := o.files.IsCheckout
	runsCommand := spec.GetCommand() != nil || spec.GetSandbox() != nil
	if isRunWithCI && runsCommand && cmdenv.IsInCI(os.Getenv) {
		spec.CiRun = &pb.CIRun{
			Variables:     cistep.ListVariables(os.LookupEnv, jobspec.CommandOf(spec).GetEnv()),
			ChecksSources: !o.detach && !o.workspace.NoWriteBack,
		}
	}
}

// checkEarlierSteps refuses a step whose cache in the checkout an earlier step of the same CI job builds into. It
// sets o.steps, in which submitAndFollow records this step.
func (o *Options) checkEarlierSteps(ctx context.Context, cl *client.Client, spec *pb.JobSpec) (err error) {
	if spec.CiRun == nil {
		return nil
	}
	if o.steps, err = cistep.OpenHistory(ctx, o.files.Upload, spec, o.prepare.Script); err != nil {
		return err
	}
	return o.steps.CheckEarlierSteps(ctx, cl)
}
