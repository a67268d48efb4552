package cli

import (
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/submit"
)

func newShell(e *cmdenv.Env) *cobra.Command {
	var o submit.ExecOptions
	c := &cobra.Command{
		Use:   "shell [flags] [JOB]",
		Short: "Open a shell in your workspace, or where a job ran",
		Long: "Open bash, or sh if there is none, in the workspace of `weir exec`, or in one of your jobs (see docs/shell.md). " +
			"In the workspace, what you save in your working tree is there before the next line that you enter runs, " +
			"and the shell's changes come back at each prompt.\n\n" +
			"A running job must be from `weir exec`, or have --allow-shell. For a finished job, weir starts a new one with the " +
			"same source, image, variables, services, inputs and limits, but without its secrets. If the job failed with " +
			"--keep-failed, you get its directory as the failure left it.\n\n" +
			"For a job that another client shares with yours, " +
			"weir always starts a new job of your own.\n\n" + escapeHelp + "\n\n" + attachedExitHelp,
		Example:           "  weir shell\n  weir shell 42",
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: completeJobs(e),
		RunE:              func(c *cobra.Command, args []string) error { return submit.Shell(c, e, &o, args) },
	}
	addExecFlags(c, e, &o, submit.InShell, "pool image env include artifact fresh")
	return c
}
