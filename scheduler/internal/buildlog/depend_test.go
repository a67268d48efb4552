//go:build linux

package buildlog

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// dependentLogs returns the logs that depend on a member, as a node counts them.
func (n *node) dependentLogs(member raftnode.NodeID) *pb.LogCounts {
	n.c.t.Helper()
	running := map[raftnode.NodeID]bool{}
	for _, other := range n.c.runningNodes() {
		running[other.id] = true
	}
	counts, err := n.CountDependentLogs(n.c.t.Context(), running)
	if err != nil {
		n.c.t.Fatal(err)
	}
	return counts[string(member)]
}

func TestDependentLogsAreOnlyCopies(t *testing.T) {
	t.Parallel()
	c, w := startWithoutRecopy(t)
	c.shipToTwoNodes(w)
	leader, second, third := c.node("n1"), c.node("n2"), c.node("n3")
	if got := leader.dependentLogs("n1"); proto.Size(got) != 0 {
		t.Errorf("with two copies: %v", got)
	}
	c.kill(second)
	for member, want := range map[raftnode.NodeID]uint32{"n1": 1, second.id: 0, third.id: 0} {
		if got := leader.dependentLogs(member); got.OnlyCopies != want {
			t.Errorf("with %s down, %s has %v", second.id, member, got)
		}
	}
	c.kill(leader)
	if got := third.dependentLogs(second.id); got.OnlyCopies != 1 {
		t.Errorf("with all holders down, one of them has %v", got)
	}
}

func TestDependentLogsAreSafeOnAConnectedWorker(t *testing.T) {
	t.Parallel()
	c, _ := startWithoutRecopy(t)
	key, leader := keyFor(c.startJob()), c.node("n1")
	if _, err := leader.disk.Append(key, 0, []byte("so far")); err != nil {
		t.Fatal(err)
	}
	if got := leader.dependentLogs("n1"); !proto.Equal(got, &pb.LogCounts{BeingWritten: 1}) {
		t.Errorf("with its worker: %v", got)
	}
	c.setLiveness(Liveness{Known: true})
	if got := leader.dependentLogs("n1"); !proto.Equal(got, &pb.LogCounts{OnlyUnfinished: 1}) {
		t.Errorf("without its worker: %v", got)
	}
	if _, err := c.node("n2").disk.Append(key, 0, []byte("so far")); err != nil {
		t.Fatal(err)
	}
	if got := leader.dependentLogs("n1"); proto.Size(got) != 0 {
		t.Errorf("with a second copy: %v", got)
	}
}
