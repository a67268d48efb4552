package web

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// This file has three pages: the nodes (/cluster), the recent events (/events) and the audit (/audit).

// maxLeaderSilence is how long a node may go without hearing from its leader and still count as having one.
const maxLeaderSilence = 2 * time.Second

// nodeRow is a member of the cluster and the status that it reports.
type nodeRow struct {
	*pb.Member
	Status *pb.NodeStatus // nil if the node was not asked or did not answer
	Err    string
	Behind uint64 // number of Raft log entries by which it trails the leader
}

// Label returns the node's state with its icon.
func (n nodeRow) Label() stateLabel {
	switch {
	case n.Err != "":
		return stateLabel{"bad", "no answer"}
	case n.Leader || n.Status.GetState() == statename.NodeLeader:
		return stateLabel{"run", "leader"}
	case n.Status != nil && !n.Status.Ready:
		return stateLabel{"bad", "not ready"}
	case n.Health != "" && n.Health != statename.MemberHealthy:
		return stateLabel{"bad", n.Health}
	}
	return stateLabel{"good", "follower"}
}

// Expires returns the date on which the node's certificate expires, if known.
func (n nodeRow) Expires() string {
	if ms := n.Status.GetCertificateExpiresMs(); ms != 0 {
		return time.UnixMilli(ms).Format("2 Jan 2006")
	}
	return "–"
}

// clusterPage queries each node directly, so it works without a leader.
func (s *Server) clusterPage(r *http.Request, v *viewer) (*page, error) {
	rows, err := cachedQuery(r.Context(), v.connection, "nodes", surveyNodes)
	return &page{view: "cluster", Title: "Cluster", Command: "weir status", RefreshMs: 3000, Data: rows}, err
}

func surveyNodes(ctx context.Context, cl *client.Client) ([]nodeRow, error) {
	reports := cl.Survey(ctx)
	if !slices.ContainsFunc(reports, func(r client.NodeReport) bool { return r.Err == nil }) {
		for _, r := range reports {
			if client.Reason(r.Err) == reason.Unauthenticated {
				return nil, r.Err
			}
		}
	}
	return nodeRows(reports), nil
}

// hasLeader reports whether any node is the leader or has just heard from one.
func hasLeader(rows []nodeRow) bool {
	return slices.ContainsFunc(rows, func(n nodeRow) bool {
		s := n.Status
		return s.GetState() == statename.NodeLeader ||
			(s.GetLeaderName() != "" && s.LastContactMs >= 0 && s.LastContactMs < maxLeaderSilence.Milliseconds())
	})
}

// listProblems describes what is wrong with the node.
func (n nodeRow) listProblems() (all []string) {
	s := n.Status
	switch {
	case n.Err != "":
		return []string{"no answer: " + n.Err}
	case s == nil && n.Health != "" && n.Health != statename.MemberHealthy:
		return []string{n.Health}
	case s.GetWhy() != "":
		all = append(all, s.Why)
	case s.GetDisk() != "":
		all = append(all, "disk error: "+s.Disk)
	}
	if w := s.GetWarning(); w != "" {
		all = append(all, w)
	}
	return all
}

// nodeProblems returns one line per problem, naming all nodes that report it.
func nodeProblems(rows []nodeRow) (all []string) {
	who := map[string][]string{}
	for _, n := range rows {
		for _, text := range n.listProblems() {
			if who[text] == nil {
				all = append(all, text)
			}
			who[text] = append(who[text], n.Name)
		}
	}
	for i, text := range all {
		noun := "node "
		if len(who[text]) > 1 {
			noun = "nodes "
		}
		all[i] = noun + strings.Join(who[text], ", ") + ": " + text
	}
	return all
}

// nodeRows returns a row for each member that the best-informed node knows, and for each report that matches
// no member. The rows are sorted by name.
func nodeRows(reports []client.NodeReport) (rows []nodeRow) {
	var best *pb.NodeStatus // the leader, or else the node with the longest log
	for _, r := range reports {
		if s := r.Status; s != nil && (best == nil ||
			(best.State != statename.NodeLeader && (s.State == statename.NodeLeader || s.LastIndex > best.LastIndex))) {
			best = s
		}
	}
	found := map[string]bool{}
	for _, m := range best.GetMembers() {
		row := nodeRow{Member: m}
		for _, r := range reports {
			if r.Status.GetNodeId() == m.NodeId || (r.Status == nil && r.Address == m.Address) {
				found[r.Address] = true
				row.applyReport(r)
			}
		}
		if row.Status != nil && best.LastIndex > row.Status.AppliedIndex {
			row.Behind = best.LastIndex - row.Status.AppliedIndex
		}
		rows = append(rows, row)
	}
	for _, r := range reports {
		if !found[r.Address] {
			row := nodeRow{Member: &pb.Member{Name: cmp.Or(r.Status.GetName(), r.Address), Address: r.Address}}
			row.applyReport(r)
			rows = append(rows, row)
		}
	}
	slices.SortFunc(rows, func(a, b nodeRow) int { return cmp.Compare(a.Name, b.Name) })
	return rows
}

func (n *nodeRow) applyReport(r client.NodeReport) {
	n.Status = r.Status
	if r.Err != nil {
		n.Err = client.Brief(r.Err)
	}
}

const eventsShown = 200

// eventsData is a list of events and the filter that selected them.
type eventsData struct {
	Events     []*pb.Event
	Pool, Kind string
	Kinds      []string
	Err        string
}

var eventKinds = []string{"job", "attempt", "worker", "pool", "client", "capability", "leader"}

func (s *Server) eventsPage(r *http.Request, v *viewer) (*page, error) {
	d := eventsData{Pool: r.FormValue("pool"), Kind: r.FormValue("kind"), Kinds: eventKinds}
	var err error
	d.Events, err = v.eventFeed().Events(eventsShown, func(e *pb.Event) bool {
		return (d.Pool == "" || e.Pool == d.Pool) && strings.HasPrefix(e.Kind, d.Kind)
	})
	if client.Reason(err) == reason.Unauthenticated {
		return nil, err
	}
	if err != nil {
		d.Err = client.Message(err)
	}
	command := []string{"weir", "events", "-f"}
	if d.Pool != "" {
		command = append(command, "--pool", d.Pool)
	}
	return &page{view: "events", Title: "Events", Command: ui.CommandLine(command), RefreshMs: 2000, Data: d}, nil
}

func (s *Server) auditPage(r *http.Request, v *viewer) (*page, error) {
	query := func(ctx context.Context, cl *client.Client, stale bool) (*pb.ListChangesReply, error) {
		return cl.Admin().ListChanges(ctx, &pb.ListChangesRequest{Last: true, Limit: eventsShown, Stale: stale})
	}
	list, err := queryOrStale(r.Context(), v.connection, "audit", query)
	if err != nil {
		return nil, err
	}
	changes := slices.Clone(list.Changes)
	slices.Reverse(changes)
	return &page{view: "audit", Title: "Audit", Command: "weir audit -f", RefreshMs: 5000, Data: changes}, nil
}
