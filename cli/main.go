// Package cli is the weir command line. Files named cmd_NOUN_VERB.go implement the commands; the
// other files are shared by them. Every command answers in bounded time, every error says what to
// try next, and the output for programs (-o json, exit codes) stays as documented. Logic belongs to
// the layers below.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/charmbracelet/x/term"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
)

// capabilityEnv names the variable that holds the capability when --connect is not given.
const capabilityEnv = "WEIR_CAPABILITY"

// env holds a command's streams, clock and common flags. Tests replace the streams and the clock.
type env struct {
	stdin            io.Reader
	stdout           io.Writer
	stderr           io.Writer
	now              func() time.Time
	connect          string
	httpProxy        string
	output           string
	stale            bool
	nodeAddresses    []string // --node
	started          bool     // the command line was valid
	jsonOutputs      []jsonOutput
	cachedCapability capability.Capability
	capabilitySource string
	ci               *ciLog // nil: the output is not formatted for a CI system
}

// Main runs one command and returns its exit code.
func Main(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	e := &env{stdin: stdin, stdout: stdout, stderr: stderr, now: time.Now}
	root := newRoot(e)
	checkAllValues(root, stderr)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	c, err := root.ExecuteContextC(ctx)
	if err != nil && !e.started {
		err = wrongCommandLine(c, err)
	}
	if err != nil {
		printError(stderr, err)
	}
	return exitCode(err)
}

// wrongCommandLine is the error for an invalid command line.
func wrongCommandLine(c *cobra.Command, err error) error {
	var coded *codedError
	if errors.As(err, &coded) {
		return err
	}
	return usageError("%w; see `%s --help`", err, c.CommandPath())
}

// trackCommandStart makes every command record that its command line was valid.
func (e *env) trackCommandStart(c *cobra.Command) {
	c.Flags().SortFlags = false // related flags stay together
	if run := c.RunE; run != nil {
		c.RunE = func(c *cobra.Command, args []string) error {
			e.started = true
			return run(c, args)
		}
	}
	for _, sub := range c.Commands() {
		e.trackCommandStart(sub)
	}
}

func printError(w io.Writer, err error) {
	var quiet *quietError
	if errors.As(err, &quiet) {
		return
	}
	fmt.Fprintf(w, "weir: %s\n", errorMessage(err))
}

func newRoot(e *env) *cobra.Command {
	root := &cobra.Command{
		Use:   "weir",
		Short: "A highly available build cluster",
		Long: "weir runs builds on a cluster that keeps working when any one of its machines fails.\n\n" +
			startHere + "\n\n" + exitHelp,
		Version:       Version,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cobra.NoArgs,
		RunE:          func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	root.SetVersionTemplate("weir " + formatVersion(Version, buildRevision()) + "\n")
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return usageError("%w; see `%s --help`", err, c.CommandPath())
	})
	root.SetHelpFunc(func(c *cobra.Command, _ []string) { printHelp(c.OutOrStdout(), c, e.helpWidth()) })
	root.AddGroup(
		&cobra.Group{ID: "try", Title: "Try weir on this machine:"},
		&cobra.Group{ID: "build", Title: "Run builds:"},
		&cobra.Group{ID: "watch", Title: "Watch a cluster:"},
		&cobra.Group{ID: "manage", Title: "Manage a cluster:"},
		&cobra.Group{ID: "set up", Title: "Set up a cluster:"},
		&cobra.Group{ID: "other", Title: "Other commands:"},
	)
	addToGroup(root, "try", withUsualUmask(newDev(e)), newSim(e), withUsualUmask(newBench(e)))
	addToGroup(root, "build", newSubmit(e), newJobs(e), newJob(e), newLogs(e), newOBuilder(e))
	addToGroup(root, "watch", newStatus(e), newTop(e), newWeb(e), newEvents(e), newMonitor(e), newAudit(e), newHealth(e), newDebug(e))
	addToGroup(root, "manage", newPool(e), newClient(e), newCap(e), newRaft(e), newGossip(e), newSnapshot(e), newOCluster(e))
	addToGroup(root, "set up", newTLS(e), newServer(e), newAdmin(e), withUsualUmask(newWorker(e)))
	addToGroup(root, "other", newSchema(e))
	root.SetCompletionCommandGroupID("other")
	root.SetHelpCommandGroupID("other")
	e.trackCommandStart(root)
	return root
}

func addToGroup(root *cobra.Command, group string, commands ...*cobra.Command) {
	for _, c := range commands {
		c.GroupID = group
		root.AddCommand(c)
	}
}

// addClientFlags adds the flags that every command that talks to a cluster has.
func (e *env) addClientFlags(c *cobra.Command) {
	c.PersistentFlags().StringVar(&e.connect, "connect", "",
		"`capability`: a file, or its text (default: $"+capabilityEnv+")")
	e.addProxyFlag(c.PersistentFlags())
}

// addOutputFlag gives a command -o; answers are the messages that it prints as JSON.
func (e *env) addOutputFlag(c *cobra.Command, answers ...proto.Message) {
	c.Flags().StringVarP(&e.output, "output", "o", "text", "`format`: text, json=v2, or json (an older form)")
	_ = c.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"text", "json=v2", "json"}, cobra.ShellCompDirectiveNoFileComp))
	e.jsonOutputs = append(e.jsonOutputs, jsonOutput{c, answers})
}

// newClient connects to the cluster that the user named.
func (e *env) newClient(o client.Options) (*client.Client, error) {
	if o.RetryFor < 0 {
		return nil, usageError("--retry-for %v is negative", o.RetryFor)
	}
	o, err := e.completeOptions(o)
	if err != nil {
		return nil, err
	}
	c, err := e.loadCapability()
	if err != nil {
		return nil, err
	}
	if err := e.applyStale(&c, &o); err != nil {
		return nil, err
	}
	return client.New(c, withMemberCache(c, o))
}

// withClient runs f with a client of the cluster.
func (e *env) withClient(f func(*client.Client) error) error {
	return e.withClientOptions(client.Options{}, f)
}

// withNotifyingClient is like withClient, for commands that wait through an outage and report it.
func (e *env) withNotifyingClient(f func(*client.Client) error) error {
	return e.withClientOptions(client.Options{Notice: e.printNotice}, f)
}

func (e *env) printNotice(line string) { e.printStatus("%s", line) }

func (e *env) withClientOptions(o client.Options, f func(*client.Client) error) error {
	c, err := e.newClient(o)
	if err != nil {
		return err
	}
	defer c.Close()
	return f(c)
}

// textPrinter returns the printer for human-readable output. Columns are shortened only on a terminal.
func (e *env) textPrinter() ui.Text {
	out, ok := e.stdout.(*os.File)
	return ui.Text{W: e.stdout, Now: e.now(), Whole: !ok || !term.IsTerminal(out.Fd())}
}

func (e *env) unknownOutput() error {
	return usageError("unknown output %q: use text or json=v2", e.output)
}

// outputPrinter renders answers in the format of -o.
func (e *env) outputPrinter() (ui.Printer, error) {
	switch e.output {
	case "", "text":
		return e.textPrinter(), nil
	case "json":
		return ui.JSON{W: e.stdout}, nil
	case "json=v2":
		return ui.Document{W: e.stdout}, nil
	}
	return nil, e.unknownOutput()
}
