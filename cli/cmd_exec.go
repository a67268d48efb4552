package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/attach"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/submit"
	"github.com/weirbuild/weir/cli/internal/submit/treesync"
)

func newExec(e *cmdenv.Env) *cobra.Command {
	var o submit.ExecOptions
	c := &cobra.Command{
		Use:   "exec [flags] -- COMMAND [ARG...]",
		Short: "Run a command on your working tree, as if it ran here",
		Long: "Run a command on a worker, in a copy of your working tree that the worker keeps for the next command. Only what " +
			"you have changed is sent, and what the command changes comes back, except for files that git ignores (see " +
			"docs/exec.md).\n\nThe command gets your standard input, output and error, or your terminal. It is never repeated " +
			"once it has started. Defaults come from $" + submit.PoolEnv + " and " + treesync.ProjectFile + ", as for `weir run`.\n\n" +
			escapeHelp + "\n\n" + attachedExitHelp,
		Example: "  weir exec -- make test\n" +
			"  weir exec --image python:3.14 -- python3 <script.py >result.json\n" +
			"  weir exec --forward 3000 -- npm run dev\n" +
			"  weir exec --job 42 -- cat build/test.log",
		RunE: func(c *cobra.Command, args []string) error { return submit.Exec(c, e, &o, args) },
	}
	addExecFlags(c, e, &o, submit.InExec, "pool image env include artifact live fresh job")
	_ = c.RegisterFlagCompletionFunc("job", func(c *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
		return completeJobs(e)(c, nil, word)
	})
	return c
}

// addExecFlags adds the flags that weir exec and weir shell share.
func addExecFlags(c *cobra.Command, e *cmdenv.Env, o *submit.ExecOptions, command submit.FlagUses, everyday string) {
	addJobFlags(c, e, &o.Options, command, everydayTitle, everyday)
	c.Flag("git-credentials").Usage = "`file` with the git credentials for a finished job's repository, as for weir submit"
	c.Flag("ref").Usage = "`branch` or tag that lists show (default: the current branch)"
	c.Flag("name").Usage = "`name` that lists show in place of the command"
	c.Flag("link").Usage = "`URL` of the pull request or other page behind the command"
	c.MarkFlagsMutuallyExclusive("tty", "no-tty")
	passExitCode(c)
}

const escapeHelp = "At a terminal, type Enter and then ~. to leave at once, even if the cluster does not answer."

const attachedExitHelp = `Exit codes:
  the command's own, or 128 and the number of the signal that ended it
  255 if weir itself fails, or the job reaches a limit, is cancelled or is lost`

const passesExitCodeKey = "passes-exit-code"

// passExitCode marks c as exiting with the remote command's exit code, as attachedExitHelp
// describes.
func passExitCode(c *cobra.Command) {
	if c.Annotations == nil {
		c.Annotations = map[string]string{}
	}
	c.Annotations[passesExitCodeKey] = "yes"
}

// exitCodeOf returns the exit code of weir when the subcommand c has returned err.
func exitCodeOf(c *cobra.Command, err error) int {
	if own, ok := errors.AsType[*cmdenv.CommandExit](err); ok {
		return own.Code
	}
	isAsked, _ := c.Flags().GetBool(submit.PassExitCodeFlag) // most commands lack the flag
	passesCode := isAsked || c.Annotations[passesExitCodeKey] != ""
	if code := cmdenv.ExitCode(err); code == cmdenv.ExitOK || code == cmdenv.ExitInterrupted || !passesCode {
		return code
	}
	return attach.ExitOwnFailure
}
