package cli

import (
	"cmp"
	"errors"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/attach"
	"github.com/weirbuild/weir/cli/internal/attach/localpaths"
	"github.com/weirbuild/weir/cli/internal/attach/tty"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobspec"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/submit/treesync"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

type execOptions struct {
	submitOptions
	onlyForwards bool // forward ports to a running job, and run no command
}

func newExec(e *cmdenv.Env) *cobra.Command {
	var o execOptions
	c := &cobra.Command{
		Use:   "exec [flags] -- COMMAND [ARG...]",
		Short: "Run a command on your working tree, as if it ran here",
		Long: "Run a command on a worker, in a copy of your working tree that the worker keeps for the next command. Only what " +
			"you have changed is sent, and what the command changes comes back, except for files that git ignores (see " +
			"docs/exec.md).\n\nThe command gets your standard input, output and error, or your terminal. It is never repeated " +
			"once it has started. Defaults come from $" + poolEnv + " and " + treesync.ProjectFile + ", as for `weir run`.\n\n" +
			escapeHelp + "\n\n" + attachedExitHelp,
		Example: "  weir exec -- make test\n" +
			"  weir exec --image python:3.14 -- python3 <script.py >result.json\n" +
			"  weir exec --forward 3000 -- npm run dev\n" +
			"  weir exec --job 42 -- cat build/test.log",
		RunE: func(c *cobra.Command, args []string) error { return runExec(c, e, &o, args) },
	}
	o.addExecFlags(c, e, inExec, "pool image env include artifact live fresh job")
	_ = c.RegisterFlagCompletionFunc("job", func(c *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
		return completeJobs(e)(c, nil, word)
	})
	return c
}

// addExecFlags adds the flags that weir exec and weir shell share.
func (o *execOptions) addExecFlags(c *cobra.Command, e *cmdenv.Env, command flagUses, everyday string) {
	o.addFlags(c, e, command, everydayTitle, everyday)
	c.Flag("git-credentials").Usage = "`file` with the git credentials for a finished job's repository, as for weir submit"
	c.Flag("ref").Usage = "`branch` or tag that lists show (default: the current branch)"
	c.Flag("name").Usage = "`name` that lists show in place of the command"
	c.Flag("link").Usage = "`URL` of the pull request or other page behind the command"
	c.MarkFlagsMutuallyExclusive("tty", "no-tty")
	passExitCode(c)
}

func runExec(c *cobra.Command, e *cmdenv.Env, o *execOptions, argv []string) error {
	o.onlyForwards = len(argv) == 0 && len(o.console.Forwards) > 0 && c.Flags().Changed("job")
	if len(argv) == 0 && !o.onlyForwards {
		return cmdenv.UsageError("nothing to run: give a command after --")
	}
	if c.Flags().Changed("job") {
		return o.runInJob(c, e, o.job, argv)
	}
	if c.Flags().Changed("git-credentials") || c.Flags().Changed("git-credentials-env") {
		return cmdenv.UsageError("git credentials are only for a finished job: your working tree is uploaded")
	}
	run, err := o.describeJob(c, e, argv)
	if err != nil {
		return err
	}
	e.FitsTerminal = true
	cl, err := attach.NewClient(e, o.retryFor)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := o.completeRequest(c.Context(), e, cl, run.Request); err != nil {
		return err
	}
	o.workspace.AddToSpec(c.Context(), e, run, &o.files)
	o.live.AddToJob(e, run, &o.files)
	job, err := attach.Run(c.Context(), e, cl, run)
	o.live.ReportUnseenEdits(c.Context(), e, run, job, &o.files)
	jobview.AdviseShell(e, run.Request.Spec, job)
	err = o.workspace.CollectResults(c.Context(), e, cl, &o.files, run, job, err)
	// A shell exits with the code of the last command typed into it, so give no advice about a
	// failure.
	if o.live.IsShell {
		return err
	}
	return o.prepare.AdviseAfterFailure(e, run, err)
}

// describeJob builds a job from the command line. The job's source is added later.
func (o *execOptions) describeJob(c *cobra.Command, e *cmdenv.Env, argv []string) (*attach.Job, error) {
	o.files.ReportsNoArtifacts = c.Flags().Changed("artifact")
	if err := o.useWorkingTree(e, c.Flags()); err != nil {
		return nil, err
	}
	o.files.Quiet, o.files.ForWorkspace = true, true
	if err := o.files.CheckFlags(c.Flags(), false); err != nil {
		return nil, err
	}
	if err := o.chooseGitScope(c.Flags()); err != nil {
		return nil, err
	}
	req, err := o.buildRequest(e, argv)
	if err != nil {
		return nil, err
	}
	req.ExplicitPriority = c.Flags().Changed("priority")
	o.about.findAutomatic(c.Context(), c.Flags(), o.ci, o.files.Tree)
	if err := o.files.ChooseDestination(false); err != nil {
		return nil, err
	}
	secrets, err := o.secrets.Read(e)
	if err != nil {
		return nil, err
	}
	run := &attach.Job{Request: req, Secrets: secrets, SealWith: &o.secrets, Console: o.console, LocalTop: o.files.Tree.Top}
	if err := run.ChooseStreams(e); err != nil {
		return nil, err
	}
	o.translatePaths(e, req.Spec)
	return run, o.live.CheckSecrets(run)
}

// translatePaths rewrites arguments that are absolute paths into the local working tree, so that
// they work on the worker. It does so only if paths in the command's output are translated too.
// Otherwise it warns that the paths are local.
func (o *execOptions) translatePaths(e *cmdenv.Env, spec *pb.JobSpec) {
	command, top := jobspec.CommandOf(spec), o.files.Tree.Top
	var firstPath string
	hasOtherMention := false
	for _, argument := range command.GetArgv() {
		if localpaths.IsPathInTree(argument, top) {
			firstPath = cmp.Or(firstPath, argument)
		}
		hasOtherMention = hasOtherMention || localpaths.MentionsTreeAfterTranslation(argument, top)
	}
	isOnTerminal := spec.Terminal != nil || tty.File(e.Stdout) != nil
	// A Windows client's worker may well run Windows too, and so lack the Unix shell that
	// translates paths.
	mayLackShell := runtime.GOOS == "windows" && spec.GetSandbox() == nil
	translates := o.console.LocalPaths || (isOnTerminal && !mayLackShell)
	switch {
	case firstPath == "":
	case !translates:
		e.PrintStatus("%s is a path on this machine; --local-paths translates it for the command", ui.DisplayName(firstPath))
		return
	case spec.GetSandbox() != nil:
		command.Argv = localpaths.TranslateForContainer(command.Argv, top)
	default:
		command.Argv = localpaths.TranslateForHost(command.Argv, top)
	}
	if hasOtherMention {
		e.PrintStatus("the command has your tree at another path than %s; --local-paths translates only whole arguments", ui.DisplayName(top))
	}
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
	if code := cmdenv.ExitCode(err); code == cmdenv.ExitOK || code == cmdenv.ExitInterrupted || c.Annotations[passesExitCodeKey] == "" {
		return code
	}
	return attach.ExitOwnFailure
}
