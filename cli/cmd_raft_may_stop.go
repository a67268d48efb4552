package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

const (
	stopCheckTimeout  = 6 * time.Second // for the leader's answer
	stopCheckInterval = time.Second     // between two questions with --wait
)

const mayStopHelp = "Say whether a node may be stopped, restarted or replaced now. It may if the other voters that are ready are a majority, " +
	"and if other running nodes have all its build logs, and two copies of every artifact and uploaded directory. Logs that are still being written do not count while " +
	"their workers are connected, since the workers keep a copy. The answer holds for one node: ask again before the next." + `

Exit codes:
  0  yes
  2  there is no such node
  3  no: the cluster has no quorum, or cannot be reached
  4  no: votes, logs or files depend on the node, or it refuses its TLS files
  7  unknown: the leader's release cannot count logs; see --votes-only`

type mayStopOptions struct {
	wait      time.Duration
	votesOnly bool
	json      bool
}

func newRaftMayStop(e *env) *cobra.Command {
	var o mayStopOptions
	c := &cobra.Command{
		Use: "may-stop NAME|NODE-ID", Short: "Say whether a node may be taken down now", Long: mayStopHelp, Args: cobra.ExactArgs(1),
		Example: "  weir raft may-stop n2 --wait 10m",
		RunE: func(c *cobra.Command, args []string) error {
			if o.wait < 0 {
				return usageError("--wait %v is negative", o.wait)
			}
			if o.json {
				e.output = "json=v2"
			}
			out, err := e.outputPrinter()
			if err != nil {
				return err
			}
			return e.withClient(func(cl *client.Client) error {
				check, verdict := o.awaitYes(c.Context(), e, cl, args[0])
				if check == nil {
					return verdict
				}
				if err := out.Print(check, func(t *ui.Table) { showStopCheck(t, check) }); err != nil {
					return err
				}
				return verdict
			})
		},
	}
	c.Flags().DurationVar(&o.wait, "wait", 0, "wait up to this `time` for the answer to become yes")
	c.Flags().BoolVar(&o.votesOnly, "votes-only", false, "ignore build logs and stored files: enough for a restart, after which the node has them again")
	c.Flags().BoolVar(&o.json, "json", false, "the same as -o json=v2")
	e.addOutputFlag(c, &pb.StopCheck{})
	c.MarkFlagsMutuallyExclusive("json", "output")
	return c
}

// awaitYes repeats checkStop while the answer may still become yes.
func (o *mayStopOptions) awaitYes(ctx context.Context, e *env, cl *client.Client, node string) (*pb.StopCheck, error) {
	deadline, said := time.Now().Add(o.wait), ""
	for {
		check, err := o.checkStop(ctx, e, cl, node)
		mayChange := check.GetAnswer() == stopcheck.StopNo || exitCode(err) == exitUnreachable
		if !mayChange || !time.Now().Before(deadline) {
			return check, err
		}
		if why := errorMessage(err); why != said {
			e.printStatus("waiting: %s", ui.Clean(why))
			said = why
		}
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-time.After(stopCheckInterval):
		}
	}
}

// checkStop returns the answer for a node, if there is one. Unless it is yes, the error has the exit code.
func (o *mayStopOptions) checkStop(ctx context.Context, e *env, cl *client.Client, node string) (*pb.StopCheck, error) {
	all, err := e.statusOfNodes(ctx, cl)
	if err != nil {
		return nil, err
	}
	err = addStopChecks(ctx, cl, all, o.votesOnly)
	i := slices.IndexFunc(all.StopChecks, func(c *pb.StopCheck) bool { return c.Name == node || c.NodeId == node })
	switch {
	case i < 0 && all.Quorum:
		return nil, usageError("the cluster has no node %q: 'weir raft list' shows the nodes", node)
	case i < 0:
		return nil, err
	}
	check, code := all.StopChecks[i], exitRefused
	switch {
	case check.Answer == stopcheck.StopYes:
		return check, nil
	case !all.Quorum:
		code = exitUnreachable
	case check.Answer != stopcheck.StopNo:
		code = exitInternal
	}
	return check, withExitCode(code, markReported(errors.New(strings.Join(check.Reasons, "; "))))
}

// addStopChecks adds whether there is a quorum, and which nodes may be stopped. The error says why
// no leader has answered.
func addStopChecks(ctx context.Context, cl *client.Client, all *pb.StatusOfNodes, votesOnly bool) (err error) {
	facts := stopFactsOf(all, votesOnly)
	if !slices.ContainsFunc(all.Nodes, func(n *pb.StatusOfNode) bool { return n.Status.GetLeaderName() != "" }) && len(facts.Members) > 0 {
		all.StopChecks = facts.CheckStops()
		return withExitCode(exitUnreachable, errors.New("no node knows a leader: 'weir status' says what to do"))
	}
	list, err := askForStopChecks(ctx, cl, votesOnly)
	all.Quorum = err == nil
	if all.Quorum {
		facts.Members, facts.Quorum = list.Members, true
	}
	all.StopChecks = list.GetStopChecks()
	if len(all.StopChecks) == 0 { // no leader, or an older one
		all.StopChecks = facts.CheckStops()
	}
	return err
}

func askForStopChecks(ctx context.Context, cl *client.Client, votesOnly bool) (*pb.ListMembersReply, error) {
	timed, cancel := context.WithTimeout(ctx, stopCheckTimeout)
	defer cancel()
	list, err := cl.Members().ListMembers(timed, &pb.ListMembersRequest{CheckStop: true, VotesOnly: votesOnly})
	if err != nil && timed.Err() != nil && ctx.Err() == nil {
		err = withExitCode(exitUnreachable, fmt.Errorf("no leader has answered within %v: 'weir status' says what to do", stopCheckTimeout))
	}
	return list, err
}

// stopFactsOf derives the facts for a stop check from the nodes' statuses, without asking the leader.
func stopFactsOf(all *pb.StatusOfNodes, votesOnly bool) stopcheck.StopFacts {
	facts := stopcheck.StopFacts{Members: membersOf(all.Nodes), Statuses: map[string]*pb.NodeStatus{}, VotesOnly: votesOnly}
	for _, n := range all.Nodes {
		if n.Status != nil {
			facts.Statuses[n.Status.NodeId] = n.Status
		}
	}
	return facts
}

func showStopCheck(t *ui.Table, c *pb.StopCheck) {
	name := ui.Clean(c.Name)
	switch c.Answer {
	case stopcheck.StopYes:
		t.Line("yes, %s may be stopped now: the cluster needs %s and keeps %d", name, ui.Count(int(c.VotesNeeded), "vote", "votes"), c.VotesLeft)
	case stopcheck.StopNo:
		t.Line("no, do not stop %s now", name)
	default:
		t.Line("unknown whether %s may be stopped now", name)
	}
	for _, reason := range c.Reasons {
		t.Line("  %s", ui.Clean(reason))
	}
	switch n := int(c.Logs.GetBeingWritten()); {
	case c.Answer == stopcheck.StopUnknown:
		t.Line("  a restart loses no log, and --votes-only answers for that; before you replace the node, see that 'weir status' shows all nodes as ready, without a warning about logs")
	case c.Answer == stopcheck.StopYes && c.Logs == nil:
		t.Line("  build logs were not counted")
	case n > 0:
		t.Line("  %s still being written; the workers will send the missing parts to the other nodes", ui.Count(n, "build log is", "build logs are"))
	}
}

// summarizeStopChecks returns a sentence for each group of nodes with the same answer and reasons.
func summarizeStopChecks(checks []*pb.StopCheck) (sentences []string) {
	var forms []string
	names := map[string][]string{}
	for _, c := range checks {
		form := "Unknown whether NODES may be stopped now: "
		switch c.Answer {
		case stopcheck.StopYes:
			form = "May be stopped now, one at a time: NODES"
		case stopcheck.StopNo:
			form = "Do not stop NODES now: "
		}
		form += strings.Join(c.Reasons, "; ")
		names[form] = append(names[form], c.Name)
		if len(names[form]) == 1 {
			forms = append(forms, form)
		}
	}
	for _, form := range forms {
		sentences = append(sentences, strings.Replace(form, "NODES", strings.Join(names[form], ", "), 1)+".")
	}
	return sentences
}
