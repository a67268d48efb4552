//go:build linux

package buildlog

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

// dependentLogs returns the logs that depend on a member, going by what a node finds.
func (n *node) dependentLogs(member raftnode.NodeID) *pb.LogCounts {
	n.c.t.Helper()
	facts := stopcheck.StopFacts{Statuses: map[string]*pb.NodeStatus{}, Copies: &stopcheck.Copies{}}
	for _, m := range n.Peers.Members() {
		facts.Members = append(facts.Members, &pb.Member{NodeId: string(m.ID), Name: string(m.ID)})
	}
	var running []raftnode.NodeID
	for _, other := range n.c.runningNodes() {
		running = append(running, other.id)
		facts.Statuses[string(other.id)] = &pb.NodeStatus{Storage: &pb.NodeStorage{LogBudgetBytes: other.disk.Usage().BudgetBytes}}
	}
	testenv.WaitUntil(n.c.t, "all running nodes to answer", func() bool {
		return len(n.queryLogStatuses(n.c.t.Context(), running, nil)) == len(running)
	})
	var err error
	facts.Copies.Logs, err = n.LocateLogs(n.c.t.Context(), running)
	testenv.Must(n.c.t, err)
	checks := facts.CheckStops()
	return checks[slices.IndexFunc(checks, func(c *pb.StopCheck) bool { return c.NodeId == string(member) })].Logs
}

func TestDependentLogsIgnoreARecordThatIsOutOfDate(t *testing.T) {
	t.Parallel()
	c, w := startWithoutRecopy(t)
	c.shipToTwoNodes(w)
	second := c.node("n2")
	for j := range c.store.Copy(nil).AllJobs() {
		testenv.Must(t, second.disk.Drop(keyOf(j.ID, 1)))
	}
	if got := c.node("n1").dependentLogs("n1"); got.OnlyCopies != 1 {
		t.Errorf("the other holder has lost the log, and the leader has %v", got)
	}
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
