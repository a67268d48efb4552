package submit

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/sealing"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// showUploadPlan is the end of weir run --dry-run. The flags of req have been checked as for a real run.
func (o *Options) showUploadPlan(c *cobra.Command, e *cmdenv.Env, req *pb.SubmitRequest) error {
	if err := o.checkDryRun(e); err != nil {
		return err
	}
	out, err := e.OutputPrinter()
	if err != nil {
		return err
	}
	if !c.Flags().Changed("retry-for") {
		o.retryFor = 0 // a dry run can do without the cluster, so it waits only for seconds
	}
	var cl *client.Client
	if o.pool != "" && findCapabilitySource(e) != "" {
		cl, err = e.NewClient(client.Options{RetryFor: o.retryFor, Notice: e.PrintNotice})
		if err != nil {
			return err
		}
		defer cl.Close()
	} else {
		e.PrintStatus("without a pool and a capability, this shows a first upload, with no limits")
	}
	e.PrintWarnings(o.warnings)
	o.files.SecretFiles = o.listSecretFiles(e)
	plan, err := o.files.PlanUpload(c.Context(), e, cl, req)
	if err != nil {
		return err
	}
	if err := out.Print(plan, func(t *ui.Table) { o.files.PrintPlan(c.Context(), t, plan) }); err != nil {
		return err
	}
	e.PrintStatus("dry run: nothing was sent, and no job was submitted")
	return nil
}

func (o *Options) checkDryRun(e *cmdenv.Env) error {
	if o.detach {
		return cmdenv.UsageError("--detach prints a job's id, but --dry-run submits no job: leave one out")
	}
	if !slices.Contains(cmdenv.CINames, o.ci) {
		return cmdenv.UsageError("unknown CI system %q: use %s", o.ci, strings.Join(cmdenv.CINames, ", "))
	}
	secrets, err := o.secrets.Read(e)
	if err != nil {
		return err
	}
	return sealing.CheckUsed(o.usedSecrets, secrets)
}
