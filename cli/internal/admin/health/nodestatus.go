package health

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// Cluster is the part of a client.Client that is needed to query the status of nodes and workers.
type Cluster interface {
	Survey(context.Context) []client.NodeReport
	Members() pb.MembershipClient
	Admin() pb.AdminServiceClient
}

// StatusOfNodes returns the status of every node. It asks the nodes in the capability first, and
// then the other members that those nodes know.
func StatusOfNodes(ctx context.Context, e *cmdenv.Env, cl Cluster) (*pb.StatusOfNodes, error) {
	reports, err := addOtherMembers(ctx, e, cl.Survey(ctx))
	if err != nil {
		return nil, err
	}
	return combineReports(reports, KnownMembers(reports)), nil
}

// busyNodeTimeout is how long AwaitStatusOfNodes waits for a node that has not answered at once.
const busyNodeTimeout = 5 * time.Second

// AwaitStatusOfNodes is like StatusOfNodes, but waits longer for nodes that may only be busy.
func AwaitStatusOfNodes(ctx context.Context, e *cmdenv.Env, cl Cluster) (*pb.StatusOfNodes, error) {
	reports, err := addOtherMembers(ctx, e, cl.Survey(ctx))
	if err != nil {
		return nil, err
	}
	if err := askSilentNodesAgain(ctx, e, reports); err != nil {
		return nil, err
	}
	// A late answer may be the first that names the other members.
	reports, err = addOtherMembers(ctx, e, reports)
	if err != nil {
		return nil, err
	}
	if err := refreshAnswers(ctx, e, reports); err != nil {
		return nil, err
	}
	return combineReports(reports, KnownMembers(reports)), nil
}

// addOtherMembers adds a report for each member that the reports name, and that has not been asked yet.
func addOtherMembers(ctx context.Context, e *cmdenv.Env, reports []client.NodeReport) ([]client.NodeReport, error) {
	var others []string
	for _, m := range KnownMembers(reports) {
		asked := slices.ContainsFunc(reports, func(r client.NodeReport) bool { return isReportAbout(r, m) || r.Address == m.Address })
		if !asked && !slices.Contains(others, m.Address) {
			others = append(others, m.Address)
		}
	}
	if len(others) == 0 {
		return reports, nil
	}
	more, err := surveyAt(ctx, e, others)
	return append(reports, more...), err
}

// askSilentNodesAgain replaces the reports of the nodes that may only be busy. A node that refuses
// connections does so at once, and costs no time.
func askSilentNodesAgain(ctx context.Context, e *cmdenv.Env, reports []client.NodeReport) error {
	addresses := listPossiblyBusy(reports)
	if len(addresses) == 0 {
		return nil
	}
	e.ShowProgress("waiting for %s", ui.AbbreviateNames(addresses))
	defer e.EndProgress()
	return e.WithClientAt(addresses, func(cl *client.Client) error {
		for _, later := range cl.SurveyWithin(ctx, busyNodeTimeout) {
			if i := slices.IndexFunc(reports, func(r client.NodeReport) bool { return r.Address == later.Address }); i >= 0 {
				reports[i] = later
			}
		}
		return nil
	})
}

// refreshTimeout is how long refreshAnswers waits for a node that has answered before.
const refreshTimeout = time.Second

// refreshAnswers asks the nodes that have answered once more. Their first answers are from before the wait for the
// silent nodes, and may say that such a node has just been heard.
func refreshAnswers(ctx context.Context, e *cmdenv.Env, reports []client.NodeReport) error {
	var addresses []string
	for _, r := range reports {
		if r.Status != nil {
			addresses = append(addresses, r.Address)
		}
	}
	if len(addresses) == 0 || len(addresses) == len(reports) {
		return nil
	}
	return e.WithClientAt(addresses, func(cl *client.Client) error {
		for _, later := range cl.SurveyWithin(ctx, refreshTimeout) {
			i := slices.IndexFunc(reports, func(r client.NodeReport) bool { return r.Address == later.Address })
			// A load balancer may have chosen another node this time.
			if i >= 0 && later.Status != nil && later.Status.NodeId == reports[i].Status.GetNodeId() {
				reports[i] = later
			}
		}
		return nil
	})
}

// listPossiblyBusy returns the addresses that have not answered, except those of members that the
// leader has not heard for busyNodeTimeout either.
func listPossiblyBusy(reports []client.NodeReport) (addresses []string) {
	members := KnownMembers(reports)
	for _, r := range reports {
		isLongSilent := func(m *pb.Member) bool {
			wasHeardLately := m.LastContactMs > 0 && m.LastContactMs < busyNodeTimeout.Milliseconds()
			return isReportAbout(r, m) && m.Health == statename.MemberSilent && !wasHeardLately
		}
		if r.Status == nil && !slices.ContainsFunc(members, isLongSilent) {
			addresses = append(addresses, r.Address)
		}
	}
	return addresses
}

// combineReports returns a row for each report, and one for each member without a report.
func combineReports(reports []client.NodeReport, members []*pb.Member) *pb.StatusOfNodes {
	all := &pb.StatusOfNodes{}
	for _, r := range reports {
		n := &pb.StatusOfNode{Address: r.Address, Status: r.Status, Name: r.Status.GetName()}
		if r.Err != nil {
			n.Error = client.Brief(r.Err)
			if i := slices.IndexFunc(members, func(m *pb.Member) bool { return isReportAbout(r, m) }); i >= 0 {
				n.Name = members[i].Name
				n.Error += "; " + describeSilentMember(members[i])
			}
		}
		all.Nodes = append(all.Nodes, n)
	}
	for _, m := range members {
		if slices.ContainsFunc(all.Nodes, func(n *pb.StatusOfNode) bool { return n.Name == m.Name }) {
			continue
		}
		all.Nodes = append(all.Nodes, &pb.StatusOfNode{
			Address: m.Address,
			Name:    m.Name,
			Error:   "another node has its address; " + describeSilentMember(m),
		})
	}
	return all
}

func surveyAt(ctx context.Context, e *cmdenv.Env, addresses []string) (reports []client.NodeReport, err error) {
	err = e.WithClientAt(addresses, func(cl *client.Client) error {
		reports = cl.Survey(ctx)
		return nil
	})
	return reports, err
}

// KnownMembers returns the cluster's members as the leader reports them. Without a leader, it uses
// the report of the most up-to-date node.
func KnownMembers(reports []client.NodeReport) []*pb.Member {
	best := slices.MaxFunc(append(reports, client.NodeReport{}), func(a, b client.NodeReport) int {
		return cmp.Or(cmp.Compare(a.Status.GetTerm(), b.Status.GetTerm()), cmp.Compare(leaderRank(a), leaderRank(b)),
			cmp.Compare(a.Status.GetCommitIndex(), b.Status.GetCommitIndex()))
	})
	return best.Status.GetMembers()
}

// MembersOf is KnownMembers for the result of StatusOfNodes.
func MembersOf(nodes []*pb.StatusOfNode) []*pb.Member {
	var reports []client.NodeReport
	for _, n := range nodes {
		reports = append(reports, client.NodeReport{Status: n.Status})
	}
	return KnownMembers(reports)
}

func leaderRank(r client.NodeReport) int {
	if r.Status.GetState() == statename.NodeLeader {
		return 1
	}
	return 0
}

func isReportAbout(r client.NodeReport, m *pb.Member) bool {
	if r.Status != nil {
		return r.Status.NodeId == m.NodeId
	}
	return r.Address == m.Address
}

// describeSilentMember describes a member that does not answer, as the other nodes know it.
func describeSilentMember(m *pb.Member) string {
	text := "node " + m.Name
	if m.Suffrage != statename.Voter {
		text += " (no vote)"
	}
	switch {
	case m.LastContactMs > 0:
		text += ", last heard by the leader " + ui.Short(time.Duration(m.LastContactMs)*time.Millisecond) + " ago"
	// Any other health value dates from before the node stopped answering.
	case m.Health == statename.MemberSilent:
		text += ", unreachable for the other nodes too"
	}
	return text
}

func NodeName(n *pb.StatusOfNode) string {
	return cmp.Or(ui.Clean(n.Name), ui.Clean(n.Status.GetName()), ui.Clean(n.Address))
}
