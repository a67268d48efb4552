package health

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
)

// This file prints the nodes for weir status: a table, followed by remarks. A remark is a sentence about a
// problem and its remedy. A node whose Status is nil has not answered this machine. leadersView is the
// leader's list of members, which shows whether such a node still answers the leader.

// nodeColumns lists the columns of the node table, most important first. Columns that do not fit
// the terminal move to a second table.
var nodeColumns = []struct {
	title string
	cell  func(nodeCells) string // called only for nodes that answer
}{
	{"ROLE", nodeCells.roleCell},
	{"READY", func(n nodeCells) string {
		if n.Ready {
			return "yes"
		}
		return "no"
	}},
	{"VERSION", func(n nodeCells) string { return ui.Clip(ui.OrUnknown(n.Version), 14) }},
	{"LEVEL", func(n nodeCells) string { return fmt.Sprint(n.FeatureLevel) }},
	{"TERM", func(n nodeCells) string { return fmt.Sprint(n.Term) }},
	{"INDEX", func(n nodeCells) string { return fmt.Sprint(n.AppliedIndex) }},
	{"LAG", func(n nodeCells) string { return fmt.Sprint(n.committed - min(n.AppliedIndex, n.committed)) }},
	{"HEARD", nodeCells.lastContactCell},
	{"ZONE", func(n nodeCells) string { return ui.OrDash(ui.Clip(n.Zone, 20)) }},
	{"DISK FREE", func(n nodeCells) string { return ui.DashUnless(n.DiskBytes > 0, ui.Size(n.DiskFreeBytes)) }},
	{"SNAPSHOT", func(n nodeCells) string { return ui.DashUnless(n.SnapshotMs > 0, n.t.Ago(n.SnapshotMs)+" ago") }},
	{"BACKUP", func(n nodeCells) string { return ui.DashUnless(n.LastBackupMs > 0, n.t.Ago(n.LastBackupMs)+" ago") }},
	{"CERT ENDS", func(n nodeCells) string {
		return ui.DashUnless(n.CertificateExpiresMs > 0, time.UnixMilli(n.CertificateExpiresMs).UTC().Format(time.DateOnly))
	}},
	// A release that does not report disk space does not report clock skew either.
	{"CLOCK", func(n nodeCells) string {
		// Adding 0 turns -0.0 into 0.0.
		return ui.DashUnless(n.DiskBytes > 0, fmt.Sprintf("%+.1fs", math.Round(float64(-n.ClockSkewMs)/100)/10+0))
	}},
}

// nodeCells formats the table cells of a node that answered.
type nodeCells struct {
	*pb.NodeStatus
	t         *ui.Table
	committed uint64 // the highest commit index of any node
}

func (n nodeCells) roleCell() string {
	i := slices.IndexFunc(n.Members, func(m *pb.Member) bool { return m.NodeId == n.NodeId })
	if i >= 0 && n.Members[i].Suffrage == statename.Nonvoter {
		return "no vote"
	}
	return ui.Clean(n.State)
}

func (n nodeCells) lastContactCell() string {
	sinceContact := time.Duration(n.LastContactMs) * time.Millisecond
	return ui.DashUnless(n.LastContactMs >= 0 && n.State != statename.NodeLeader, ui.Short(sinceContact)+" ago")
}

// PrintNodes prints a table of the nodes, then what is wrong with each and what to do, in lines
// of at most width characters. leadersView is the result of AddStopChecks.
func PrintNodes(t *ui.Table, all *pb.StatusOfNodes, leadersView []*pb.Member, width int) {
	nodes := slices.SortedStableFunc(slices.Values(all.Nodes), func(a, b *pb.StatusOfNode) int {
		return cmp.Compare(NodeName(a), NodeName(b))
	})
	committed := uint64(0)
	newest := uint32(0)
	for _, n := range nodes {
		committed = max(committed, n.Status.GetCommitIndex())
		newest = max(newest, n.Status.GetFeatureLevel())
	}
	titles := []string{"NODE"}
	for _, c := range nodeColumns {
		titles = append(titles, c.title)
	}
	rows := [][]string{append(titles, "ADDRESS")}
	silent := []string{"no answer", "no"} // role and readiness of a node that does not answer
	for _, n := range nodes {
		row := []string{NodeName(n)}
		for i, c := range nodeColumns {
			switch {
			case n.Status != nil:
				row = append(row, c.cell(nodeCells{n.Status, t, committed}))
			case i < len(silent):
				row = append(row, silent[i])
			default:
				row = append(row, "-")
			}
		}
		rows = append(rows, append(row, ui.Clean(n.Address)))
	}
	for i, table := range splitWideTable(rows, width) {
		if i > 0 {
			t.Line("")
		}
		for _, r := range table {
			t.Row(r...)
		}
	}

	// Print each remark once, after the names of all nodes that it applies to.
	var remarks []string
	subjects := map[string][]string{} // the nodes that each remark is about
	for _, n := range nodes {
		own := nodeRemarks(n, all, newest, leadersView)
		for _, text := range slices.Concat(own, keyRemarks(n, nodes), logBudgetRemarks(n, nodes)) {
			if subjects[text] == nil {
				remarks = append(remarks, text)
			}
			subjects[text] = append(subjects[text], NodeName(n))
		}
	}
	for i, text := range remarks {
		remarks[i] = strings.Join(subjects[text], ", ") + ": " + text
	}
	PrintRemarks(t, remarks, width)
	if all.Quorum {
		PrintRemarks(t, summarizeStopChecks(all.StopChecks, findDownNodes(nodes, leadersView)), width)
	} else {
		PrintRemarks(t, append(adviseWithoutAnswer(nodes), adviseWithoutQuorum(all)...), width)
	}
}

// FindMissingVoters counts the voters, and names those that do not answer.
func FindMissingVoters(all *pb.StatusOfNodes) (voters int, missing []string) {
	facts := StopFactsOf(all, false)
	for _, m := range facts.Members {
		if m.Suffrage != statename.Voter {
			continue
		}
		voters++
		if facts.Statuses[m.NodeId] == nil {
			missing = append(missing, m.Name)
		}
	}
	slices.Sort(missing)
	return voters, missing
}

// adviseWithoutQuorum returns advice for a cluster without a leader. It suggests only commands that work then.
func adviseWithoutQuorum(all *pb.StatusOfNodes) []string {
	voters, missing := FindMissingVoters(all)
	needed := voters/2 + 1
	up := voters - len(missing)
	leader := slices.IndexFunc(all.Nodes, func(n *pb.StatusOfNode) bool { return n.Status.GetState() == statename.NodeLeader })
	unreachable := findUnreachableLeader(all.Nodes)
	switch {
	case voters == 0: // no node knows any members
		return nil
	case up >= needed && leader >= 0:
		return []string{"Node " + NodeName(all.Nodes[leader]) + " leads, but has not said in time which nodes may be stopped. " +
			"Do not stop a node now. Try again; if this persists, check the nodes' load, and read their logs with 'weir monitor'."}
	case up >= needed && unreachable != "":
		return []string{fmt.Sprintf("The nodes hear their leader, %s, but no call gets through to it. "+
			"Check its firewall, and that large packets pass. "+
			"It should give way within 15 seconds. If it does not, stop %[1]s, and no other node: the others then elect a leader.", unreachable)}
	case up >= needed:
		return []string{"No leader answers, although enough nodes run. Do not stop a node now. " +
			"They elect a leader once they reach each other and their disks work; if that takes long, read their logs with 'weir monitor'."}
	}
	return []string{
		fmt.Sprintf("The cluster has no quorum: it needs %d of its %d votes, and has %d. Do not stop a node now. "+
			"Start or reconnect %s, each with its data: "+
			"then nothing is lost. Until then nodes cannot be added or removed; "+
			"reads with --stale may work.", needed, voters, up, strings.Join(missing, ", ")),
		"If only this machine or its site cannot reach them, as behind a load balancer, the others may work: ask again from another site.",
		"The last resort, only if their data is permanently lost, is 'weir server recover' on the nodes that are left. " +
			"Read docs/operate/recover.md in the manual first.",
	}
}

// RemarkWidth returns the width at which to wrap remarks: that of the terminal, or no limit if w is
// not a terminal.
func RemarkWidth(w io.Writer) int { return cmp.Or(cmdenv.TerminalWidth(w), math.MaxInt) }

// PrintRemarks prints an empty line and then each remark, wrapped at width.
func PrintRemarks(t *ui.Table, remarks []string, width int) {
	if len(remarks) > 0 {
		t.Line("")
	}
	for _, text := range remarks {
		for i, line := range ui.Wrap(text, max(width-2, 20)) {
			t.Line("%s%s", strings.Repeat("  ", min(i, 1)), line)
		}
	}
}

// hasCertificateError reports whether the request to a node failed because of a certificate.
func hasCertificateError(n *pb.StatusOfNode) bool {
	// Cut off the node's name, which could itself contain the words checked below.
	why, _, _ := strings.Cut(n.Error, "; node ")
	return capfile.IsUntrustedCA(why) || strings.Contains(why, " certificate")
}

// hasRefusedConnection reports whether a node's address was reached, and has refused the connection.
func hasRefusedConnection(n *pb.StatusOfNode) bool {
	return strings.HasPrefix(n.Error, "connect: connection refused")
}

// adviseWithoutAnswer returns advice for when no node could be asked.
func adviseWithoutAnswer(nodes []*pb.StatusOfNode) []string {
	switch {
	case slices.ContainsFunc(nodes, func(n *pb.StatusOfNode) bool { return n.Status != nil }):
		return nil
	case slices.ContainsFunc(nodes, func(n *pb.StatusOfNode) bool { return capfile.IsUntrustedCA(n.Error) }):
		return []string{capfile.OutdatedAdminAdvice}
	case slices.ContainsFunc(nodes, hasCertificateError):
		return nil
	}
	return []string{"No node in the capability answers. " +
		"If all nodes have moved, run 'weir cap refresh --node HOST:PORT FILE' with a new address. " +
		"If the nodes are lost, see docs/operate/recover.md."}
}

// findMember returns the member with a name, or nil.
func findMember(name string, members []*pb.Member) *pb.Member {
	for _, m := range members {
		if m.Name == name {
			return m
		}
	}
	return nil
}

// isHeardByLeader reports whether the named node has answered the leader recently.
func isHeardByLeader(name string, leadersView []*pb.Member) bool {
	health := findMember(name, leadersView).GetHealth()
	return health != "" && health != statename.MemberSilent
}

// findDownNodes names the nodes that answer neither this caller nor the leader.
func findDownNodes(nodes []*pb.StatusOfNode, leadersView []*pb.Member) (names []string) {
	for _, n := range nodes {
		if n.Status == nil && findMember(n.Name, leadersView).GetHealth() == statename.MemberSilent {
			names = append(names, n.Name)
		}
	}
	return names
}

// findUnreachableLeader names a leader that does not answer although a follower has just heard it, or returns "".
func findUnreachableLeader(nodes []*pb.StatusOfNode) string {
	const justNow = time.Second
	for _, n := range nodes {
		contact := time.Duration(n.Status.GetLastContactMs()) * time.Millisecond
		leader := n.Status.GetLeaderName()
		isSilentLeader := func(other *pb.StatusOfNode) bool { return other.Name == leader && other.Status == nil }
		hasJustHeardLeader := leader != "" && contact >= 0 && contact < justNow
		if hasJustHeardLeader && slices.ContainsFunc(nodes, isSilentLeader) {
			return leader
		}
	}
	return ""
}

// nodeRemarks returns a sentence for each problem of a node. newest is the highest feature level of
// any node.
func nodeRemarks(n *pb.StatusOfNode, cluster *pb.StatusOfNodes, newest uint32, leadersView []*pb.Member) (all []string) {
	s := n.Status
	if s == nil {
		text := "it does not answer: " + n.Error
		if hasCertificateError(n) {
			return []string{text + ". It runs: check the TLS files in its tls-dir (" + tlsdir.NodeFile + ", " +
				tlsdir.NodeKeyFile + ", " + tlsdir.CAFile + "), and that the capability trusts their CA"}
		}
		if shortage := findMember(n.Name, leadersView).GetShortage(); shortage != "" {
			return []string{"it runs, but " + shortage}
		}
		if isHeardByLeader(n.Name, leadersView) && hasRefusedConnection(n) {
			return []string{text + ". It has only just stopped, or a firewall rejects this machine: ask again"}
		}
		if isHeardByLeader(n.Name, leadersView) {
			return []string{text + ". The leader has just heard from it, so check the network from here; behind a load balancer this is normal"}
		}
		if n.Name == "" || n.Name == findUnreachableLeader(cluster.Nodes) {
			return []string{text}
		}
		if hasRefusedConnection(n) {
			text += ". Start it"
		} else {
			text += ". Start it, or check its network"
		}
		if cluster.Quorum {
			text += "; to remove it permanently, run 'weir raft remove " + n.Name + "'"
		}
		return []string{text}
	}
	if s.Why != "" {
		all = append(all, s.Why)
	}
	all = append(all, s.Warnings...)
	if s.Warning != "" && len(s.Warnings) == 0 {
		all = append(all, s.Warning)
	}
	if s.FeatureLevel < newest && s.FeatureLevel > 0 {
		all = append(all, fmt.Sprintf("it runs an older version, %s: the new features of the others wait until it is upgraded",
			ui.OrUnknown(s.Version)))
	}
	return all
}

// splitWideTable splits a table that is wider than width into several tables. Each repeats the
// first column.
func splitWideTable(rows [][]string, width int) (tables [][][]any) {
	const gap = 2
	widest := func(column int) (width int) {
		for _, r := range rows {
			width = max(width, utf8.RuneCountInString(r[column]))
		}
		return width
	}
	// Clip the first and last columns, because names and addresses can be long.
	for _, c := range []int{0, len(rows[0]) - 1} {
		for _, r := range rows {
			r[c] = ui.Clip(r[c], max(width/2-gap, 10))
		}
	}
	left := 0 // the characters that are still free in a line of the last table
	for column := 1; column < len(rows[0]); column++ {
		if need := gap + widest(column); left < need || column == 1 {
			tables = append(tables, make([][]any, len(rows)))
			for i, r := range rows {
				tables[len(tables)-1][i] = []any{r[0]}
			}
			left = width - widest(0)
		}
		left -= gap + widest(column)
		last := tables[len(tables)-1]
		for i, r := range rows {
			last[i] = append(last[i], r[column])
		}
	}
	return tables
}
