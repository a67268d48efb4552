package cli

import (
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/internal/protocol/shellcmd"
)

func newShell(e *cmdenv.Env) *cobra.Command {
	var o execOptions
	c := &cobra.Command{
		Use:   "shell [flags] [JOB]",
		Short: "Open a shell in your workspace, or where a job ran",
		Long: "Open bash, or sh if there is none, in the workspace of `weir exec`, or in one of your jobs (see docs/shell.md). " +
			"In the workspace, what you save in your working tree is there before the next line that you enter runs, " +
			"and the shell's changes come back at each prompt.\n\n" +
			"A running job must be from `weir exec`, or have --allow-shell. For a finished job, weir starts a new one with the " +
			"same source, image, variables, services, inputs and limits, but without its secrets. If the job failed with " +
			"--keep-failed, you get its directory as the failure left it.\n\n" +
			"For a job that another client shares with yours, weir always starts a new job of your own.\n\n" + escapeHelp + "\n\n" + attachedExitHelp,
		Example:           "  weir shell\n  weir shell 42",
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: completeJobs(e),
		RunE: func(c *cobra.Command, args []string) error {
			// Insist on a terminal if the user has one: a shell that fell back to pipes would show
			// no prompt.
			o.console.ForceTerminal = o.console.ChooseTerminal(e) != nil
			if len(o.secrets.Files) > 0 && !o.allowShell {
				return cmdenv.UsageError("a shell with secrets needs --allow-shell, which trusts the nodes with them")
			}
			if len(args) == 0 {
				o.live.IsShell = true
				return runExec(c, e, &o, shellcmd.Unix())
			}
			return o.runInJob(c, e, args[0], nil)
		},
	}
	o.addExecFlags(c, e, inShell, "pool image env include artifact fresh")
	return c
}
