// Package cli is the weir command line. Files named cmd_NOUN_VERB.go hold the commands, each of
// which parses flags, makes a call and prints the result. Every command answers in bounded time,
// every error says what to try next, and the output for programs (-o json, exit codes) stays as
// documented. Logic belongs in the packages in cli/internal, and in the layers below.
package cli

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/ui"
)

// Main runs one command and returns its exit code.
func Main(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	e := &cmdenv.Env{Context: ctx, Stdin: stdin, Stdout: stdout, Stderr: stderr, Now: time.Now, Version: Version}
	defer e.FlushDaemonLog()
	root := newRoot(e)
	cmdline.CheckAllValues(root, stderr)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	resolved, err := cmdline.ResolveSynonyms(root, args)
	if err != nil {
		cmdenv.PrintError(stderr, err)
		return cmdenv.ExitCode(err)
	}
	root.SetArgs(resolved)
	c, err := root.ExecuteContextC(ctx)
	e.EndProgress()
	if err != nil && !e.Started {
		err = wrongCommandLine(c, err)
	}
	if err != nil {
		e.PrintFailure(err)
	}
	// The command was refused after a synonym was replaced. Name the command that ran, because the
	// user may have meant another.
	if exitCodeOf(c, err) == cmdenv.ExitRefused && !slices.Equal(args, resolved) {
		e.PrintStatus("the command was taken as `%s`", c.CommandPath())
	}
	// Die of the signal only if Main has the real standard input, which means that weir is the
	// whole process.
	if exit, ok := errors.AsType[*cmdenv.CommandExit](err); ok && exit.Interrupts != 0 && stdin == os.Stdin {
		cmdenv.DieOfInterrupt(exit.Interrupts)
	}
	return exitCodeOf(c, err)
}

// wrongCommandLine turns an error from parsing the command line into a usage error that points to
// --help.
func wrongCommandLine(c *cobra.Command, err error) error {
	if _, ok := errors.AsType[*cmdenv.CodedError](err); ok {
		return err
	}
	return cmdenv.UsageError("%w; see `%s --help`", err, c.CommandPath())
}

// trackCommandStart wraps c and its subcommands so that they set e.Started when they run. Main uses
// that to tell an invalid command line from a failed command.
func trackCommandStart(e *cmdenv.Env, c *cobra.Command) {
	c.Flags().SortFlags = false // keep the order of definition, which groups related flags
	if run := c.RunE; run != nil {
		c.RunE = func(c *cobra.Command, args []string) error {
			cmdline.WarnOfLongReason(e, c)
			cmdline.WarnOfEmptyConcurrency(e, c)
			e.Started = true
			return run(c, args)
		}
	}
	for _, sub := range c.Commands() {
		trackCommandStart(e, sub)
	}
}

func newRoot(e *cmdenv.Env) *cobra.Command {
	root := &cobra.Command{
		Use:   "weir",
		Short: "A highly available build cluster",
		Long: "weir runs builds on a cluster that keeps working when any one of its machines fails.\n\n" +
			startHere + "\n\n" + cmdenv.ExitHelp,
		Example: "  weir exec -- make test    # on a worker, as if it ran here\n" +
			"  weir run -- make test     # a clean build of your working tree\n" +
			"  weir shell 42             # look at job 42, which has failed\n" +
			"  weir submit --pool linux --repo $REPO --commit $SHA -- make test",
		Version:       Version,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cobra.NoArgs,
		RunE:          func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	root.SetVersionTemplate("weir " + ui.FormatVersion(Version, buildRevision()) + "\n")
	root.SetFlagErrorFunc(cmdline.FlagError)
	root.SetHelpFunc(func(c *cobra.Command, _ []string) { printHelp(c.OutOrStdout(), c, helpWidth(e)) })
	root.AddGroup(
		&cobra.Group{ID: "build", Title: "Everyday commands:"},
		&cobra.Group{ID: "try", Title: "Try weir on this machine:"},
		&cobra.Group{ID: "watch", Title: "Watch a cluster:"},
		&cobra.Group{ID: "manage", Title: "Manage a cluster:"},
		&cobra.Group{ID: "set up", Title: "Set up a cluster:"},
		&cobra.Group{ID: "other", Title: "Other commands:"},
	)
	addToGroup(root, "try", withUsualUmask(newDev(e)), newSim(e), withUsualUmask(newBench(e)))
	addToGroup(root, "build", newExec(e), newRun(e), newShell(e), newSubmit(e), newJobs(e), newJob(e), newLogs(e), newCache(e), newLogin(e))
	addToGroup(root, "watch", newStatus(e), newTop(e), newWeb(e), newEvents(e), newMonitor(e), newAudit(e), newHealth(e), newDebug(e))
	addToGroup(root, "manage", newPool(e), newClient(e), newCap(e), newRaft(e), newGossip(e), newSnapshot(e), newOCluster(e))
	addToGroup(root, "set up", newSetup(e), newTLS(e), newServer(e), newAdmin(e), withUsualUmask(newWorker(e)))
	addToGroup(root, "other", newOBuilder(e), newSchema(e))
	root.SetCompletionCommandGroupID("other")
	root.SetHelpCommandGroupID("other")
	trackCommandStart(e, root)
	cmdline.VisitCommands(root, cmdline.NameWrongArguments)
	return root
}

func addToGroup(root *cobra.Command, group string, commands ...*cobra.Command) {
	for i, c := range commands {
		c.GroupID = group
		setHelpPosition(c, i+1)
		root.AddCommand(c)
	}
}

// Commands returns the command tree for generating documentation. Use Main to run a command.
func Commands() *cobra.Command {
	root := newRoot(&cmdenv.Env{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: io.Discard, Now: time.Now})
	root.InitDefaultCompletionCmd()
	return root
}

// newParentCommand returns a command that only holds subcommands, and prints its help when it is run.
func newParentCommand(use, short string) *cobra.Command {
	return &cobra.Command{Use: use, Short: short, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
}
