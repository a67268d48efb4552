package submit

import (
	"os"

	"github.com/weirbuild/weir/cli/internal/jobs/jobspec"
	"github.com/weirbuild/weir/cli/internal/submit/cistep"
	"github.com/weirbuild/weir/proto/pb"
)

// addCIRun makes a command of weir run --ci a step of the CI run, if there is one.
func (o *Options) addCIRun(spec *pb.JobSpec) {
	isRunWithCI := o.files.IsCheckout
	runsCommand := spec.GetCommand() != nil || spec.GetSandbox() != nil
	if isRunWithCI && runsCommand && isInCI(os.Getenv) {
		spec.CiRun = &pb.CIRun{Variables: cistep.ListVariables(os.LookupEnv, jobspec.CommandOf(spec).GetEnv())}
	}
}
