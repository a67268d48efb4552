package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// logLevels are the nodes' log levels, most verbose first.
var logLevels = []string{"trace", "debug", "info", "warn", "error"}

// monitorOptions holds the flags of weir monitor.
type monitorOptions struct {
	level  string
	follow bool
}

func newMonitor(e *cmdenv.Env) *cobra.Command {
	var o monitorOptions
	c := &cobra.Command{
		Use: "monitor [NODE...]", Short: "Show the logs of the nodes themselves",
		Long: "Show recent lines of the nodes' own logs, in the order of their times. Name nodes to see only theirs. With -f, weir " +
			"keeps running and shows new lines; --level debug includes lines that a node does not write to its own log. " +
			"Each node keeps its last lines in memory, up to 1 MiB; earlier ones are in the log of its service manager.\n\n" +
			"This needs an admin or operator capability, and works without a quorum. For the log of a build, use `weir logs`.",
		Example: "  weir monitor -f\n  weir monitor n2 --level warn\n  weir monitor -f n1 n3 --level debug",
		RunE:    func(c *cobra.Command, args []string) error { return o.run(c.Context(), e, args) },
	}
	e.AddClientFlags(c)
	e.AddOutputFlag(c, &pb.NodeLogLine{})
	c.Flags().BoolVarP(&o.follow, "follow", "f", false, "keep running and show new lines")
	c.Flags().StringVar(&o.level, "level", "",
		"lowest `level` to show: "+strings.Join(logLevels[:len(logLevels)-1], ", ")+" or error (default: what the node logs)")
	_ = c.RegisterFlagCompletionFunc("level", cobra.FixedCompletions(logLevels, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func (o *monitorOptions) run(ctx context.Context, e *cmdenv.Env, names []string) error {
	if o.level != "" && !slices.Contains(logLevels, o.level) {
		return cmdenv.UsageError("--level %q is unknown: use one of %s", o.level, strings.Join(logLevels, ", "))
	}
	print, err := cmdenv.LinePrinter(e, nodeLogLine)
	if err != nil {
		return err
	}
	return e.WithClient(func(cl *client.Client) error {
		all, err := health.StatusOfNodes(ctx, e, cl)
		if err != nil {
			return err
		}
		nodes, err := chosenNodes(all.Nodes, names)
		if err != nil {
			return err
		}
		return o.printLogs(ctx, e, nodes, print)
	})
}

// chosenNodes returns the nodes with these names or addresses, or all.
func chosenNodes(all []*pb.StatusOfNode, names []string) (chosen []*pb.StatusOfNode, err error) {
	if len(names) == 0 {
		return all, nil
	}
	var known []string
	for _, n := range all {
		known = append(known, health.NodeName(n))
	}
	slices.Sort(known)
	for _, name := range names {
		i := slices.IndexFunc(all, func(n *pb.StatusOfNode) bool { return health.NodeName(n) == name || n.Address == name })
		if i < 0 {
			return nil, cmdenv.WithExitCode(cmdenv.ExitRefused, fmt.Errorf("there is no node %q: the nodes are %s", name, strings.Join(known, ", ")))
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

// nodeLogEvent is a message from the goroutine that reads one node's log. The zero value means that
// the node has sent all of its earlier lines.
type nodeLogEvent struct {
	line *pb.NodeLogLine
	note string // a status message for the user
	err  error  // the error that ended reading from the node
}

// printLogs prints the recent lines of all nodes sorted by time, and then new lines as they arrive.
func (o *monitorOptions) printLogs(
	ctx context.Context,
	e *cmdenv.Env,
	nodes []*pb.StatusOfNode,
	print func(*pb.NodeLogLine) error,
) (err error) {
	ctx, stop := context.WithCancel(ctx)
	all := make(chan nodeLogEvent)
	reading := sync.WaitGroup{}
	for _, n := range nodes {
		reading.Go(func() { o.tailNode(ctx, e, n, all) })
	}
	go func() { reading.Wait(); close(all) }()
	defer func() {
		stop()
		for range all { // drain the channel until every reader has ended
		}
	}()
	var recent []*pb.NodeLogLine
	var failed []error
	for missing := len(nodes); ; { // missing counts the nodes that are still sending their recent lines
		h, open := <-all
		switch {
		case !open && len(failed) == len(nodes):
			return cmdenv.WithExitCode(cmdenv.ExitCode(failed[0]), cmdenv.MarkReported(failed[0]))
		case !open:
			return nil
		case h.note != "":
			e.PrintStatus("%s", h.note)
		case h.err != nil:
			failed = append(failed, h.err)
		case h.line != nil && missing > 0:
			recent = append(recent, h.line)
		case h.line != nil:
			err = print(h.line)
		default:
			// The zero event: one more node has sent its recent lines. After the last node, print them all.
			missing--
			if missing == 0 {
				slices.SortStableFunc(recent, func(a, b *pb.NodeLogLine) int { return cmp.Compare(a.AtMs, b.AtMs) })
				for i := 0; i < len(recent) && err == nil; i++ {
					err = print(recent[i])
				}
			}
		}
		if err != nil {
			return err
		}
	}
}

// monitorRetryInterval is the delay before reconnecting to a node.
const monitorRetryInterval = time.Second

// tailNode sends a node's recent log lines and, with --follow, new ones until ctx ends.
// It sends the zero event exactly once: after the recent lines, or when the node fails before that. With
// --follow it reconnects after a failure, and skips the lines that it has already sent.
func (o *monitorOptions) tailNode(ctx context.Context, e *cmdenv.Env, n *pb.StatusOfNode, to chan<- nodeLogEvent) {
	note := func(format string, args ...any) {
		to <- nodeLogEvent{note: "node " + health.NodeName(n) + ": " + fmt.Sprintf(format, args...)}
	}
	begun := sync.OnceFunc(func() { to <- nodeLogEvent{} })
	defer begun()
	if n.Status == nil && !o.follow {
		note("it does not answer: %s", ui.Clean(n.Error))
		to <- nodeLogEvent{err: cmdenv.WithExitCode(cmdenv.ExitUnreachable, errors.New(n.Error))}
		return
	}
	last := int64(0) // the time of the last line that was sent
	told := false    // the user has been told of the current failure
	for {
		recent := true // each connection begins with the node's recent lines
		lastBeforeBreak := last
		err := o.readNodeLog(ctx, e, n.Address, func(l *pb.NodeLog) {
			told = false
			if l.Lost > 0 {
				note("%s missing here, because they came faster than they were read", ui.Count(int(l.Lost), "line is", "lines are"))
			}
			for _, line := range l.Lines {
				if !recent || line.AtMs > lastBeforeBreak { // else it came before the connection broke
					line.Node = health.NodeName(n)
					last = line.AtMs
					to <- nodeLogEvent{line: line}
				}
			}
			if l.Recent {
				recent = false
				begun()
			}
		})
		if ctx.Err() != nil || err == nil {
			return
		}
		if !o.follow || client.Refused(err) {
			note("%s", ui.DescribeCallError(err))
			to <- nodeLogEvent{err: err}
			return
		}
		if !told {
			note("%s; trying again every second", ui.DescribeCallError(err))
		}
		told = true
		begun()
		if retry.Sleep(ctx, monitorRetryInterval) != nil {
			return
		}
	}
}

// readNodeLog reads the log of the node at an address.
func (o *monitorOptions) readNodeLog(ctx context.Context, e *cmdenv.Env, address string, each func(*pb.NodeLog)) error {
	return e.WithClientAt([]string{address}, func(cl *client.Client) error {
		s, err := cl.Members().ReadNodeLog(ctx, &pb.ReadNodeLogRequest{Level: o.level, Follow: o.follow})
		for err == nil {
			var l *pb.NodeLog
			if l, err = s.Recv(); err == nil {
				each(l)
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	})
}

// nodeLogLine formats a line for printing. It indents continuation lines, so that untrusted text
// cannot pass for a separate log line.
func nodeLogLine(l *pb.NodeLogLine) string {
	parts := strings.Split(l.Text, "\n")
	for i := range parts {
		parts[i] = ui.Clean(parts[i])
	}
	return fmt.Sprintf("%s %s %-5s %s", time.UnixMilli(l.AtMs).Format("2006-01-02 15:04:05.000"),
		ui.Clean(l.Node), strings.ToUpper(ui.Clean(l.Level)), strings.Join(parts, "\n      "))
}
