package health

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

func nodesText(t *testing.T, nodes []*pb.StatusOfNode, width int) string {
	t.Helper()
	return statusText(t, &pb.StatusOfNodes{Nodes: nodes, Quorum: true}, width)
}

func statusText(t *testing.T, all *pb.StatusOfNodes, width int, leadersView ...*pb.Member) string {
	t.Helper()
	var out bytes.Buffer
	now := time.UnixMilli(1_800_000_000_000)
	testenv.Must(t, (ui.Text{W: &out, Now: now}).Print(nil, func(t *ui.Table) { PrintNodes(t, all, leadersView, width) }))
	return out.String()
}

func TestStatusWarnsOfASmallerLogBudget(t *testing.T) {
	var nodes []*pb.StatusOfNode
	for i, storage := range []*pb.NodeStorage{{LogBudgetBytes: 20 << 30}, {LogBudgetBytes: 1 << 30}, {LogBudgetBytes: 20 << 30}, nil} {
		nodes = append(nodes, &pb.StatusOfNode{Status: &pb.NodeStatus{Name: fmt.Sprint("n", i+1), Ready: true, Storage: storage}})
	}
	text := nodesText(t, nodes, 500)
	if strings.Count(text, "--log-budget") != 1 || !strings.Contains(text, "n2: its --log-budget is smaller than that of n1 (1 GiB instead of 20 GiB)") {
		t.Errorf("the status is\n%s", text)
	}
}

// One table has everything about each node; below it stands what is wrong, and what to do.
func TestStatusReportsProblems(t *testing.T) {
	members := []*pb.Member{{NodeId: "1", Name: "n1", Suffrage: "voter"}, {NodeId: "4", Name: "n4", Suffrage: "nonvoter"}}
	nodes := []*pb.StatusOfNode{
		{
			Address: "a:1",
			Status: &pb.NodeStatus{
				Name:                 "n1",
				NodeId:               "1",
				State:                "leader",
				Ready:                true,
				Version:              "0.3.0",
				FeatureLevel:         8,
				Term:                 4,
				AppliedIndex:         99,
				CommitIndex:          100,
				Members:              members,
				Zone:                 "fra",
				Warning:              "the certificate expires",
				DiskFreeBytes:        3 << 30,
				DiskBytes:            9 << 30,
				SnapshotMs:           1_799_999_400_000,
				LastBackupMs:         1_799_998_800_000,
				CertificateExpiresMs: 1_800_000_000_000,
				ClockSkewMs:          120,
			},
		},
		{
			Address: "b:1",
			Status: &pb.NodeStatus{
				Name:          "n4",
				NodeId:        "4",
				State:         "follower",
				Version:       "0.1.0",
				FeatureLevel:  6,
				AppliedIndex:  70,
				LastContactMs: 300,
				Members:       members,
				Why:           "catching up",
				Warning:       "no room",
			},
		},
		{Address: "c:1", Name: "n3", Error: "no route"},
	}
	want := `NODE  ROLE       READY  VERSION  LEVEL  TERM  INDEX  LAG  HEARD     ZONE  DISK FREE  SNAPSHOT    BACKUP      CERT ENDS   CLOCK  ADDRESS
n1    leader     yes    0.3.0    8      4     99     1    -         fra   3 GiB      10m00s ago  20m00s ago  2027-01-15  -0.1s  a:1
n3    no answer  no     -        -      -     -      -    -         -     -          -           -           -           -      c:1
n4    no vote    no     0.1.0    6      0     70     30   0.3s ago  -     -          -           -           -           -      b:1

n1: the certificate expires
n3: it does not answer: no route. Start it, or check its network; to remove it permanently, run 'weir raft remove n3'
n4: catching up
n4: no room
n4: it runs an older version, 0.1.0: the new features of the others wait until it is upgraded
`

	if got := nodesText(t, nodes, math.MaxInt); got != want {
		t.Errorf("it is\n%s\nand should be\n%s", got, want)
	}
}

// Names and messages from nodes cannot inject control codes into the terminal. Every table and
// remark fits the terminal's width, and no column is dropped.
func TestStatusFitsATerminal(t *testing.T) {
	why := "the disk is full\x1b[2J\nn9 is fine; " + strings.Repeat("make room on it ", 12)
	nodes := []*pb.StatusOfNode{
		{
			Address: "scheduler-1.builds.example.org:7000",
			Status: &pb.NodeStatus{
				Name:         "scheduler-1-of-the-builds",
				State:        "leader",
				Version:      "1.0.0-rc1-with-a-long-name",
				Term:         7,
				AppliedIndex: 1234567,
				Why:          why,
			},
		},
		{Address: "10.0.0.2:7000", Error: "no route\r\x1b]0;owned\x07"},
	}
	for _, width := range []int{80, 100} {
		text := nodesText(t, nodes, width)
		for line := range strings.Lines(text) {
			line = strings.TrimSuffix(line, "\n")
			if utf8.RuneCountInString(line) > width || ui.Clean(line) != line || strings.HasPrefix(line, "n9") {
				t.Errorf("at %d columns: %q", width, line)
			}
		}
		for _, c := range nodeColumns {
			if !strings.Contains(text, c.title) {
				t.Errorf("at %d columns there is no %s:\n%s", width, c.title, text)
			}
		}
	}
	if text := nodesText(t, nodes, math.MaxInt); strings.Count(text, "\n") != 6 || !strings.Contains(text, "scheduler-1-of-the-builds  leader") {
		t.Errorf("through a pipe each node and remark is whole on a line:\n%s", text)
	}
}

func TestStatusKnowsTheMembers(t *testing.T) {
	member := func(name string, contact int64, health string) *pb.Member {
		return &pb.Member{NodeId: "id-" + name, Name: name, Address: name + ":7000", Suffrage: "voter", LastContactMs: contact, Health: health}
	}
	now := []*pb.Member{member("n1", 0, "ok"), member("n2", 100, "ok"), member("n3", 130_000, "silent")}
	reports := []client.NodeReport{
		{Address: "n2:7000", Status: &pb.NodeStatus{NodeId: "id-n2", State: "follower", Term: 5, CommitIndex: 9, Members: now[:2]}},
		{Address: "alias:7000", Status: &pb.NodeStatus{NodeId: "id-n1", State: "leader", Term: 5, CommitIndex: 8, Members: now}},
		{Address: "n3:7000", Err: errors.New("no route")},
	}
	known := KnownMembers(reports)
	if len(known) != 3 {
		t.Fatalf("%v", known)
	}
	for i, r := range []int{1, 0, 2} {
		if !isReportAbout(reports[r], known[i]) {
			t.Errorf("%s is not found in the answers", known[i].Name)
		}
	}
	if got := describeSilentMember(known[2]); got != "node n3, last heard by the leader 2m10s ago" {
		t.Error(got)
	}
	if len(KnownMembers(nil)) != 0 || len(KnownMembers(reports[2:])) != 0 {
		t.Error("members of which nobody has told")
	}
}

func TestStatusWithoutAQuorumAdvisesWhatWorks(t *testing.T) {
	var members []*pb.Member
	for _, name := range []string{"n1", "n2", "n3"} {
		members = append(members, &pb.Member{NodeId: name, Name: name, Suffrage: "voter", Health: "ok", LastContactMs: -1})
	}
	all := &pb.StatusOfNodes{Nodes: []*pb.StatusOfNode{
		{Status: &pb.NodeStatus{NodeId: "n1", Name: "n1", Members: members}},
		{Status: &pb.NodeStatus{NodeId: "emptied", Name: "n2"}},
		{Name: "n3", Error: "no route; " + describeSilentMember(members[2])},
	}}
	text := statusText(t, all, math.MaxInt)
	if strings.Contains(text, "weir raft") || strings.Contains(text, "(ok)") ||
		!strings.Contains(text, "reconnect n2, n3") || !strings.Contains(text, "ask again from") || !strings.Contains(text, "weir server recover") {
		t.Errorf("with one node of three:\n%s", text)
	}
	all.Nodes[1].Status.NodeId = "n2"
	if text := statusText(t, all, math.MaxInt); strings.Contains(text, "weir raft") ||
		strings.Contains(text, "recover") || !strings.Contains(text, "No leader answers") {
		t.Errorf("during an election:\n%s", text)
	}
	all.Nodes[0].Status.State = "leader"
	if text := statusText(t, all, math.MaxInt); strings.Contains(text, "elect") || !strings.Contains(text, "Node n1 leads") {
		t.Errorf("with a slow leader:\n%s", text)
	}
}

// Behind a load balancer, the client reaches only one node.
func TestStatusDoesNotAdviseRemovingANodeThatTheLeaderReaches(t *testing.T) {
	all := &pb.StatusOfNodes{Quorum: true, Nodes: []*pb.StatusOfNode{
		{Status: &pb.NodeStatus{Name: "n1", Ready: true}}, {Name: "n2", Error: "no route"}, {Name: "n3", Error: "no route"},
	}}
	text := statusText(t, all, math.MaxInt, &pb.Member{Name: "n2", Health: "ok"}, &pb.Member{Name: "n3", Health: "silent"})
	if strings.Contains(text, "remove n2") || strings.Count(text, "Start it") != 1 || !strings.Contains(text, "remove n3") {
		t.Errorf("the status is\n%s", text)
	}
}

func TestStatusDoesNotBlameTheNetworkForARefusedConnection(t *testing.T) {
	reports := []client.NodeReport{{Address: "a:1", Err: errors.New("dial tcp 192.0.2.1:1: connect: connection refused")}}
	for health, want := range map[string]string{"ok": "has only just stopped", "silent": "Start it; to remove it"} {
		member := &pb.Member{Name: "n1", Address: "a:1", Suffrage: "voter", Health: health}
		all := combineReports(reports, []*pb.Member{member})
		all.Quorum = true
		if text := statusText(t, all, math.MaxInt, member); !strings.Contains(text, want) || strings.Contains(text, "network") {
			t.Errorf("want %q:\n%s", want, text)
		}
	}
}

func TestStatusComparesKeys(t *testing.T) {
	usual := func() *pb.NodeKeys {
		return &pb.NodeKeys{
			CaPins:              []string{"sha256:aa", "sha256:bb"},
			RevokedCertificates: 1,
			RevokedFingerprint:  "r1",
			GossipKeyIds:        []string{"k1", "k2", "k3"},
		}
	}
	for want, change := range map[string]func(*pb.NodeKeys){
		"": func(k *pb.NodeKeys) { slices.Reverse(k.CaPins); slices.Reverse(k.GossipKeyIds[1:]) },
		"n1: it trusts different CAs from n2, n3 (bb instead of aa and bb)": func(k *pb.NodeKeys) { k.CaPins = k.CaPins[1:] },
		"n1: its list of revoked certificates differs from that of n2, n3":  func(k *pb.NodeKeys) { k.RevokedFingerprint = "r2" },
		"n1: it has different gossip keys from n2, n3 (k3 and":              func(k *pb.NodeKeys) { slices.Reverse(k.GossipKeyIds) },
		"n1: it has different gossip keys from n2, n3 (none instead":        func(k *pb.NodeKeys) { k.GossipKeyIds = nil },
	} {
		var nodes []*pb.StatusOfNode
		// A nil entry is a node of an older release, which reports no keys.
		for i, keys := range []*pb.NodeKeys{usual(), usual(), usual(), nil, nil, nil} {
			nodes = append(nodes, &pb.StatusOfNode{Status: &pb.NodeStatus{Name: fmt.Sprint("n", i+1), Keys: keys}})
		}
		change(nodes[0].Status.Keys)
		_, remarks, _ := strings.Cut(nodesText(t, nodes, math.MaxInt), "\n\n")
		if !strings.HasPrefix(remarks, want) || strings.Count(remarks, "\n") != min(len(want), 1) {
			t.Errorf("got %q, want %q", remarks, want)
		}
	}
}

func TestStatusListsMemberWithReusedAddress(t *testing.T) {
	members := []*pb.Member{{NodeId: "1", Name: "n1", Address: "a:1"}, {NodeId: "2", Name: "n2", Address: "a:1"}}
	all := combineReports([]client.NodeReport{{Address: "a:1", Status: &pb.NodeStatus{NodeId: "1", Name: "n1"}}}, members)
	if len(all.Nodes) != 2 || all.Nodes[1].Name != "n2" || !strings.Contains(all.Nodes[1].Error, "another node") {
		t.Error(all)
	}
}

func TestStatusAdviceFitsTheError(t *testing.T) {
	for _, c := range []struct {
		err           error
		want, wantNot string
	}{
		{errors.New("connection refused"), "weir cap refresh --node", "TLS files"},
		{&mtls.Error{Problem: mtls.Expired}, "TLS files", "Start it"},
		{&mtls.Error{Problem: mtls.WrongName}, "TLS files", "have moved"},
		{&mtls.Error{Problem: mtls.PinMismatch}, "weir admin init --again", "Start it"},
	} {
		all := combineReports([]client.NodeReport{{Address: "a:1", Err: c.err}}, []*pb.Member{{Name: "certificates", Address: "a:1"}})
		if text := statusText(t, all, math.MaxInt); !strings.Contains(text, c.want) || strings.Contains(text, c.wantNot) {
			t.Errorf("want %q and not %q:\n%s", c.want, c.wantNot, text)
		}
	}
}

func TestStatusNamesAWorkerWhoseHealthCommandFails(t *testing.T) {
	got := DescribeFailingWorkers([]*pb.Worker{
		{Pool: "linux", Name: "w1", State: "ready"},
		{Pool: "linux", Name: "w2", State: "not ready", Why: "the health command fails: no cc"},
	})
	if len(got) != 1 || got[0] != "Problem: worker w2 of pool linux takes no jobs: the health command fails: no cc" {
		t.Errorf("the remarks are %q", got)
	}
}

// Each version is listed once, with the nodes and workers that run it. Older releases report no
// commit.
func TestStatusListsVersions(t *testing.T) {
	now := &pb.Revision{Commit: "42e8b8d0c1f2a3b4", CommittedMs: 1797875146000}
	all := &pb.StatusOfNodes{
		Nodes: []*pb.StatusOfNode{
			{Status: &pb.NodeStatus{Name: "n1"}}, {Address: "away:1"},
			{Status: &pb.NodeStatus{Name: "n2", Version: "1.2.0", Revision: now}}, {Status: &pb.NodeStatus{Name: "n3", Version: "1.2.0", Revision: now}},
		},
		Workers: []*pb.Worker{{Pool: "linux", Name: "w1", Version: "1.2.0", Revision: now}, {Pool: "linux", Name: "w2", Version: "1.1.0"}},
	}
	var out bytes.Buffer
	testenv.Must(t, (ui.Text{W: &out}).Print(nil, func(t *ui.Table) { PrintVersions(t, all) }))
	var rows []string
	for line := range strings.Lines(out.String()) {
		rows = append(rows, strings.Join(strings.Fields(line), " "))
	}
	want := []string{"", "VERSION COMMIT DATE NODES WORKERS", "1.2.0 42e8b8d 2026-12-21 n2 n3 1: linux/w1", "unknown - - n1 -", "1.1.0 - - - 1: linux/w2"}
	if strings.Join(rows, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s", out.String())
	}
}

func TestStatusDoesNotOfferToStopADeadNode(t *testing.T) {
	all := &pb.StatusOfNodes{Quorum: true, Nodes: []*pb.StatusOfNode{
		{Name: "n1", Status: &pb.NodeStatus{Ready: true}}, {Name: "n2", Error: "no route"}, {Name: "n3", Error: "no route"}, {Name: "n4", Error: "no route"},
	}}
	all.StopChecks = []*pb.StopCheck{
		{Name: "n1", Answer: "yes"}, {Name: "n2", Answer: "yes"}, {Name: "n3", Answer: "yes"}, {Name: "n4", Answer: "no", Reasons: []string{"it has logs"}},
	}
	view := []*pb.Member{{Name: "n2", Health: "ok"}, {Name: "n3", Health: "silent"}, {Name: "n4", Health: "silent"}}
	const want = "May be stopped now, one at a time: n1, n2.\nDo not replace n4 now: it has logs.\n"
	if text := statusText(t, all, math.MaxInt, view...); !strings.HasSuffix(text, want) {
		t.Errorf("the status is\n%s", text)
	}
}

func TestStatusNamesAShortageOfDescriptors(t *testing.T) {
	all := &pb.StatusOfNodes{Quorum: true, Nodes: []*pb.StatusOfNode{{Name: "n1", Error: "connection closed"}}}
	text := statusText(t, all, math.MaxInt, &pb.Member{Name: "n1", Health: "ok", Shortage: "it may open only 64 files"})
	if !strings.Contains(text, "n1: it runs, but it may open only 64 files") || strings.Contains(text, "network") {
		t.Errorf("the status is\n%s", text)
	}
}

func TestStatusNamesALeaderThatIsOnlyHeard(t *testing.T) {
	all := &pb.StatusOfNodes{Nodes: []*pb.StatusOfNode{{Name: "n1", Error: "timed out"}}}
	var members []*pb.Member
	for _, name := range []string{"n1", "n2", "n3"} {
		members = append(members, &pb.Member{NodeId: name, Name: name, Suffrage: "voter"})
	}
	for _, name := range []string{"n2", "n3"} {
		all.Nodes = append(all.Nodes, &pb.StatusOfNode{Status: &pb.NodeStatus{NodeId: name, Name: name, Members: members, Term: 2, LeaderName: "n1"}})
	}
	text := statusText(t, all, math.MaxInt)
	if !strings.Contains(text, "stop n1, and no other node") || strings.Contains(text, "Do not stop") || strings.Contains(text, "Start it") {
		t.Errorf("the status is\n%s", text)
	}
}

func TestStatusPrintsEachWarningOnce(t *testing.T) {
	text := nodesText(t, []*pb.StatusOfNode{
		{Status: &pb.NodeStatus{Name: "n1", Ready: true, Warning: "shared; own", Warnings: []string{"shared", "own"}}},
		{Status: &pb.NodeStatus{Name: "n2", Ready: true, Warning: "shared"}},
	}, 80)
	if strings.Count(text, "shared") != 1 || !strings.Contains(text, "n1, n2: shared\n") || !strings.Contains(text, "n1: own\n") {
		t.Errorf("the status is\n%s", text)
	}
}
