package health

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

// StopCheckTimeout is how long to wait for the leader's answer.
var StopCheckTimeout = timelimit.StopCheck.At(timelimit.WAN)

const StopCheckInterval = time.Second // the pause between checks with --wait

// MayStopOptions say how to ask whether a node may be stopped. They are the flags of weir raft may-stop.
type MayStopOptions struct {
	Wait      time.Duration
	VotesOnly bool
	JSON      bool
}

// AwaitYes repeats CheckStop while the answer may still become yes.
func (o *MayStopOptions) AwaitYes(ctx context.Context, e *cmdenv.Env, cl Cluster, node string) (*pb.StopCheck, error) {
	deadline := time.Now().Add(o.Wait)
	lastReason := ""
	for {
		check, err := o.CheckStop(ctx, e, cl, node)
		mayChange := check.GetAnswer() == stopcheck.StopNo || cmdenv.ExitCode(err) == cmdenv.ExitUnreachable
		if !mayChange || !time.Now().Before(deadline) {
			return check, err
		}
		if why := cmdenv.ErrorMessage(err); why != lastReason {
			e.PrintWrapped("waiting: %s", ui.Clean(why))
			lastReason = why
		}
		if err := retry.Sleep(ctx, StopCheckInterval); err != nil {
			return nil, err
		}
	}
}

// CheckStop asks whether a node may be stopped. It returns the answer if there is one. Unless the
// answer is yes, it also returns an error that carries weir's exit code.
func (o *MayStopOptions) CheckStop(ctx context.Context, e *cmdenv.Env, cl Cluster, node string) (*pb.StopCheck, error) {
	all, err := StatusOfNodes(ctx, e, cl)
	if err != nil {
		return nil, err
	}
	_, err = AddStopChecks(ctx, cl, all, o.VotesOnly)
	i := slices.IndexFunc(all.StopChecks, func(c *pb.StopCheck) bool { return c.Name == node || c.NodeId == node })
	switch {
	case i < 0 && all.Quorum:
		return nil, cmdenv.UsageError("the cluster has no node %q: 'weir raft list' shows the nodes", node)
	case i < 0:
		return nil, err
	}
	check := all.StopChecks[i]
	if check.Answer == stopcheck.StopYes {
		return check, nil
	}
	code := cmdenv.ExitRefused
	if !all.Quorum {
		code = cmdenv.ExitUnreachable
	}
	return check, cmdenv.WithExitCode(code, cmdenv.MarkReported(errors.New(strings.Join(check.Reasons, "; "))))
}

// AddStopChecks records in all whether the cluster has a quorum, and which nodes may be stopped. It
// returns the members as the leader sees them. If no leader answers, the error says why.
func AddStopChecks(ctx context.Context, cl Cluster, all *pb.StatusOfNodes, votesOnly bool) ([]*pb.Member, error) {
	facts := StopFactsOf(all, votesOnly)
	if !slices.ContainsFunc(all.Nodes, func(n *pb.StatusOfNode) bool { return n.Status.GetLeaderName() != "" }) && len(facts.Members) > 0 {
		all.StopChecks = facts.CheckStops()
		return nil, cmdenv.WithExitCode(cmdenv.ExitUnreachable, errors.New("no node knows a leader: 'weir status' says what to do"))
	}
	list, err := askForStopChecks(ctx, cl, votesOnly)
	all.Quorum = err == nil
	if err != nil {
		all.StopChecks = facts.CheckStops() // without a quorum, each answer is no
		return nil, err
	}
	all.StopChecks = list.StopChecks
	return list.Members, nil
}

func askForStopChecks(ctx context.Context, cl Cluster, votesOnly bool) (*pb.ListMembersReply, error) {
	timed, cancel := context.WithTimeout(ctx, StopCheckTimeout)
	defer cancel()
	list, err := cl.Members().ListMembers(timed, &pb.ListMembersRequest{CheckStop: true, VotesOnly: votesOnly})
	if err != nil && timed.Err() != nil && ctx.Err() == nil {
		err = cmdenv.WithExitCode(cmdenv.ExitUnreachable, fmt.Errorf("no leader has answered within %v: 'weir status' says what to do",
			StopCheckTimeout))
	}
	return list, err
}

// StopFactsOf derives the facts for a stop check from the nodes' statuses, without asking the leader.
func StopFactsOf(all *pb.StatusOfNodes, votesOnly bool) stopcheck.StopFacts {
	facts := stopcheck.StopFacts{Members: MembersOf(all.Nodes), Statuses: map[string]*pb.NodeStatus{}, VotesOnly: votesOnly}
	for _, n := range all.Nodes {
		if n.Status != nil {
			facts.Statuses[n.Status.NodeId] = n.Status
		}
	}
	return facts
}

// summarizeStopChecks returns a sentence for each group of nodes with the same answer and reasons.
// A node that is down cannot be stopped, so it is mentioned only if the cluster needs it back.
func summarizeStopChecks(checks []*pb.StopCheck, down []string) (sentences []string) {
	var forms []string
	names := map[string][]string{}
	for _, c := range checks {
		var form string
		isDown := slices.Contains(down, c.Name)
		switch mayStop := c.Answer == stopcheck.StopYes; {
		case isDown && mayStop:
			continue
		case isDown:
			form = "Do not replace NODES now: "
		case mayStop:
			form = "May be stopped now, one at a time: NODES"
		default:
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
