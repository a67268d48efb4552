package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/protocol/statustext"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// explainTimeout limits the time for asking the nodes after a call has given up.
const explainTimeout = 1200 * time.Millisecond

// refreshAdvice follows the remedies for addresses at which no member of the cluster answers.
const refreshAdvice = "\nIf the cluster has moved to other addresses, run 'weir cap refresh FILE --node HOST:PORT' with a new one."

var errConnectedButLate = fmt.Errorf("connected, but it does not answer within %v", explainTimeout)

// UnavailableError means that the cluster could not answer a call in time. It lists which nodes
// were asked, what each reported, and what to do.
type UnavailableError struct {
	Cause error
	Nodes []NodeReport

	mayHaveChanged bool // an earlier try may have changed something
}

// NodeReport is what a node reports about itself, or why it does not answer.
type NodeReport struct {
	Address string
	Status  *pb.NodeStatus
	Err     error

	isBalancer bool // the report is of whichever node the load balancer chose
}

// Unwrap returns the error of the last try.
func (e *UnavailableError) Unwrap() error { return e.Cause }

// Error returns the cause, one line for each node, and advice on what to do next.
func (e *UnavailableError) Error() string {
	return "the cluster did not answer: " + e.headline() + e.describeNodes()
}

// headline returns the cause, without the per-node details of describeNodes.
func (e *UnavailableError) headline() string {
	_, isUnreached := errors.AsType[*unreachedError](e.Cause)
	switch {
	case isUnreached && len(e.Nodes) > 0:
		return "no node could be reached in time"
	case Reason(e.Cause) != reason.NoLeader:
		return Message(e.Cause)
	}
	text := "it has no leader; nothing was changed"
	if e.knowsMore() {
		text = Message(e.Cause)
	}
	if e.mayHaveChanged {
		text = withoutClaim.Replace(text)
	}
	return text
}

// withoutClaim removes "nothing was changed" from a message, for cases where that is true only of
// the last try.
var withoutClaim = strings.NewReplacer("; nothing was changed", "", ", nothing was changed", "")

// stripNothingChanged removes "nothing was changed" from an error about a job that exists. After a submit, it
// would read as if there were no job. It changes err in place.
func stripNothingChanged(err error) error {
	if down, ok := errors.AsType[*UnavailableError](err); ok {
		down.mayHaveChanged = true
	}
	return err
}

// knowsMore reports whether the node that answered "no leader" has reached nodes that this client
// could not reach. If so, that node's message is worth printing in full.
func (e *UnavailableError) knowsMore() bool {
	message := Message(e.Cause)
	return slices.ContainsFunc(e.Nodes, func(n NodeReport) bool {
		return n.Status == nil && strings.Contains(message, "("+n.Address+") answers: ")
	})
}

func (e *UnavailableError) describeNodes() string {
	var b strings.Builder
	for _, n := range e.Nodes {
		fmt.Fprintf(&b, "\n  %s: %s", n.Address, n.statusLine())
	}
	fmt.Fprintf(&b, "\n%s", e.suggestRemedy())
	return b.String()
}

// Reached returns the number of nodes that answered.
func (e *UnavailableError) Reached() int {
	n := 0
	for _, r := range e.Nodes {
		if r.Status != nil {
			n++
		}
	}
	return n
}

// suggestRemedy returns the advice at the end of the error. The first case that fits the nodes' reports wins.
// If none fits, the advice is to bring back a majority of the nodes.
func (e *UnavailableError) suggestRemedy() string {
	empty := 0
	answered := 0
	for _, r := range e.Nodes {
		if r.isEmptyNode() {
			empty++
		} else if r.Status != nil || Reason(r.Err) == reason.NoLeader {
			answered++
		}
	}
	v := e.countVoters()
	switch {
	case empty > 0 && empty == len(e.Nodes):
		return "No node belongs to a cluster yet; each says above what it waits for." + refreshAdvice
	case answered+empty == 0 && e.isAccessDenied():
		return "A node refused the capability: see its message above."
	case answered+empty == 0 && e.allFailedTLS():
		return "The nodes answer, but no connection can be trusted: see above." + refreshAdvice
	case answered+empty == 0 && e.hasLateNode():
		return "A node is connected, but has not answered yet: it may be distant or busy. Check its log if this persists."
	case answered+empty == 0:
		return "No node was reached: check the addresses in the capability, the network, and that the nodes run." + refreshAdvice
	case v.up > v.all/2 && e.nodesWithFailingDisks() != "":
		return "A majority is up, but some nodes have failing disks (see above): " + e.nodesWithFailingDisks() +
			". Make room on these disks, or repair them: the cluster then recovers automatically. Reads with --stale work meanwhile."
	case e.leaderName() != "":
		return "Node " + e.leaderName() + " leads and has not answered in time: try again, and check its log if this persists."
	case v.up > v.all/2:
		return "A majority is up but there is no leader yet: wait a few seconds, then check the nodes' logs if this persists."
	case slices.ContainsFunc(e.Nodes, func(r NodeReport) bool { return r.isBalancer && r.Status != nil }):
		return "The node that the load balancer chose has no leader, but the others may: wait a few seconds, then run 'weir status'."
	}
	text := fmt.Sprintf("A majority of the nodes must run for anything to change, with the data that they had: %d of %d", v.all/2+1, v.all)
	if len(v.missing) > 0 {
		text += "; missing: " + strings.Join(v.missing, ", ")
	}
	text += ". Start the ones that do not answer."
	if empty > 0 {
		text += " An empty node has no vote: restore the data directories of those that are empty."
	}
	if slices.ContainsFunc(e.Nodes, func(r NodeReport) bool { return r.Status != nil }) {
		// Suggest --stale only if some node has reported its status. Otherwise no node can check a
		// capability.
		text += " Reads with --stale show what a node knows meanwhile. " +
			"If the data of most nodes is permanently lost, the last resort is '" + statustext.RecoverCommand + "'."
	}
	return text
}

// showsWorkingMajority reports whether err is an UnavailableError whose nodes have a leader, or are
// able to elect one.
func showsWorkingMajority(err error) bool {
	e, ok := errors.AsType[*UnavailableError](err)
	if !ok || e.nodesWithFailingDisks() != "" {
		return false
	}
	// A node rejects a capability only after a leader has confirmed its state.
	isRejected := slices.ContainsFunc(e.Nodes, func(n NodeReport) bool { return Reason(n.Err) == reason.Unauthenticated })
	v := e.countVoters()
	return isRejected || e.leaderName() != "" || v.up > v.all/2
}

// showsDistantNodes reports whether err is an UnavailableError with a node that may only be late because of a slow link.
func (c *Client) showsDistantNodes(err error) bool {
	e, ok := errors.AsType[*UnavailableError](err)
	return ok && e.hasLateNode() && c.pool.line.recentDelay() > 0
}

func (e *UnavailableError) hasLateNode() bool {
	return slices.ContainsFunc(e.Nodes, func(r NodeReport) bool { return r.Err == errConnectedButLate })
}

// nodesWithFailingDisks returns the names of nodes whose disks fail.
func (e *UnavailableError) nodesWithFailingDisks() string {
	var names []string
	for _, r := range e.Nodes {
		if r.Status.GetDisk() != "" {
			names = append(names, r.Status.Name)
		}
	}
	return strings.Join(names, ", ")
}

// leaderName returns the name of the leader, or "" if there is none. It also accepts the word of a
// follower that has just heard from the leader, because this client may not know all nodes.
func (e *UnavailableError) leaderName() string {
	name := ""
	for _, r := range e.Nodes {
		switch s := r.Status; {
		case s.GetState() == statename.NodeLeader:
			return s.Name
		case s != nil && hasRecentLeader(s):
			name = s.LeaderName
		}
	}
	return name
}

// voterCount counts the cluster's voters. It is based on the node with the longest log or, if no node
// knows the members, on the addresses.
type voterCount struct {
	all, up int
	missing []string
}

// countVoters counts all voters and those that have reported their status. An empty node is never up.
func (e *UnavailableError) countVoters() voterCount {
	var newest *pb.NodeStatus
	up := map[string]bool{}
	for _, r := range e.Nodes {
		s := r.Status
		if s == nil || r.isEmptyNode() {
			continue
		}
		up[s.NodeId] = true
		if len(s.Members) > 0 && (newest == nil || s.LastIndex > newest.LastIndex) {
			newest = s
		}
	}
	if newest == nil {
		return voterCount{all: len(e.Nodes), up: len(up)}
	}
	var v voterCount
	for _, m := range newest.Members {
		if m.Suffrage != statename.Voter {
			continue
		}
		v.all++
		if up[m.NodeId] {
			v.up++
		} else {
			v.missing = append(v.missing, fmt.Sprintf("%s (%s)", m.Name, m.Address))
		}
	}
	return v
}

// isEmptyNode reports whether the node is still waiting to form or join a cluster. An empty node
// cannot check capabilities, so it may answer with reason.Empty.
func (n NodeReport) isEmptyNode() bool {
	if s := n.Status; s != nil {
		return s.State == statename.NodeJoining || s.State == statename.NodeWaiting
	}
	return Reason(n.Err) == reason.Empty
}

// allFailedTLS reports whether every connection has failed at TLS.
func (e *UnavailableError) allFailedTLS() bool {
	return len(e.Nodes) > 0 && !slices.ContainsFunc(e.Nodes, func(n NodeReport) bool { return mtls.Explain(n.Err) == "" })
}

func (e *UnavailableError) isAccessDenied() bool {
	for _, n := range e.Nodes {
		switch status.Code(n.Err) {
		case codes.Unauthenticated, codes.PermissionDenied:
			return true
		}
	}
	return false
}

func (n NodeReport) statusLine() string {
	if n.Status == nil {
		return Brief(n.Err)
	}
	s := n.Status
	line := fmt.Sprintf("node %s is %s in term %d", s.Name, s.State, s.Term)
	switch {
	case s.LeaderName != "":
		line += ", says " + s.LeaderName + " leads"
	case s.Why == "":
		line += ", knows no leader"
	}
	if s.Why != "" {
		line += ": " + s.Why
	}
	return line
}

// explainUnavailable returns the error for a call that has given up. It queries all nodes
// concurrently, and returns an *UnavailableError with their reports.
func (c *Client) explainUnavailable(ctx context.Context, cause error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if isTemporaryRefusal(cause) { // There is a leader, and its answer already says what is wrong.
		return cause
	}
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	return &UnavailableError{Cause: cause, Nodes: c.pool.surveyNodes(ctx)}
}

// retriesLong reports whether calls retry for so long that the user should get notices about the
// delay.
func (c *Client) retriesLong() bool {
	return c.retryFor > DefaultRetryFor+explainTimeout && c.notices.tell != nil
}

// warnIfSlow tells the user once what each node reports, when a call has taken longer than
// DefaultRetryFor. The caller must call stop.
func (c *Client) warnIfSlow(t *retryState) (stop func()) {
	if !c.retriesLong() {
		return func() {}
	}
	told := make(chan struct{})
	timer := time.AfterFunc(DefaultRetryFor, func() {
		defer close(told)
		ctx, cancel := context.WithTimeout(t.whole, explainTimeout)
		defer cancel()
		nodes := (&UnavailableError{Nodes: c.pool.surveyNodes(ctx)}).describeNodes()
		if t.whole.Err() == nil && !t.busy.Load() {
			c.notices.reportRetry(fmt.Sprintf("no answer for %v; still trying. The nodes say:%s", DefaultRetryFor, nodes))
		}
	})
	return func() {
		t.stop()
		if !timer.Stop() {
			<-told
		}
	}
}

// Survey asks every node in the capability for its status, all at the same time. If it reaches
// none, it adds the reports of the other members that answer.
func (c *Client) Survey(ctx context.Context) []NodeReport {
	c.pool.awaitNames(ctx)
	ctx, cancel := c.pool.line.withTimeout(ctx, 2*explainTimeout, delaysPerCall)
	defer cancel()
	return c.pool.surveyNodes(ctx)
}

func (p *pool) surveyNodes(ctx context.Context) []NodeReport {
	reports := p.collectReports(ctx, p.nodes)
	if p.members != nil {
		return p.members.extendSurvey(ctx, reports)
	}
	return reports
}

func (p *pool) collectReports(ctx context.Context, nodes []*node) []NodeReport {
	reports := make([]NodeReport, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			reports[i] = n.fetchReport(ctx, p)
		})
	}
	wg.Wait()
	return reports
}

func (n *node) fetchReport(ctx context.Context, p *pool) NodeReport {
	r := NodeReport{Address: n.addr, isBalancer: n.isBalancer}
	if r.Err = n.awaitConnection(ctx); r.Err != nil {
		return r
	}
	r.Status, r.Err = pb.NewMembershipClient(n.conn).Status(p.outgoingContext(ctx), &pb.StatusRequest{})
	isLate := errors.Is(r.Err, context.DeadlineExceeded) || status.Code(r.Err) == codes.DeadlineExceeded || context.Cause(ctx) == errLate
	if r.Err != nil && isLate {
		r.Err = errConnectedButLate
	}
	return r
}
