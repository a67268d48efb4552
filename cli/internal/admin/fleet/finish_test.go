package fleet

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// The table holds the statuses that nodes report while n3 accepts no incoming connections from the
// other nodes.
func TestFinishNamesTheBlockedNode(t *testing.T) {
	const unanswered = "catching up: waiting for the leader to report its last entry"
	for want, states := range map[string][]*pb.NodeStatus{
		"n1 and n2 cannot reach node n3 at n3:7100: open TCP port 7100 there for the other nodes": {
			{Name: "n1", LeaderName: "n3", Why: unanswered}, {Name: "n2", LeaderName: "n3", Why: unanswered}, {Name: "n3", State: "leader", Ready: true},
		},
		"n2 cannot reach node n3 at n3:7100: open TCP port 7100 there for the other nodes": {
			{Name: "n1", Why: "cannot reach n2:7100: lookup n2: no such host"}, {Name: "n2", Why: "cannot reach n3:7100: no answer"}, {Name: "n3"},
		},
		"n1 cannot reach node n3 at n3:7100: open TCP port 7100 there for the other nodes": {
			{Name: "n1", State: "leader", Ready: true, Members: []*pb.Member{{Name: "n3", Health: "silent"}}}, {Name: "n2", Ready: true}, {Name: "n3"},
		},
	} {
		var reports []client.NodeReport
		for _, s := range states {
			reports = append(reports, client.NodeReport{Address: s.Name + ":7100", Status: s})
		}
		if got := listNodeProblems(reports, false); !slices.Equal(got, []string{want}) {
			t.Errorf("got %q, want %q", got, want)
		}
		if got := listNodeProblems(reports, true); len(got) == 0 || strings.Contains(strings.Join(got, " "), "port") {
			t.Errorf("while the nodes may be starting: %q", got)
		}
	}
}

func TestFinishNoticesASecondCluster(t *testing.T) {
	var reports []client.NodeReport
	for _, n := range [][2]string{{"n1", "new"}, {"n2", "old"}, {"n3", "old"}} {
		reports = append(reports, client.NodeReport{Status: &pb.NodeStatus{Name: n[0], ClusterId: n[1], Ready: true}})
	}
	if got := listNodeProblems(reports, false); len(got) != 1 || !strings.Contains(got[0], "2 separate clusters, (n1) and (n2, n3)") {
		t.Errorf("got %q", got)
	}
	if got := listNodeProblems(reports[1:], false); len(got) > 0 {
		t.Errorf("one cluster has the problems %q", got)
	}
}
