//go:build linux

package processtest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// All nodes move to new addresses. A worker, a Go client and later commands keep working with capabilities
// that name only the old ones.
func TestClusterMoves(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	ci := w.createClient("ci")
	unused := w.capabilityFor(ci, w.Nodes[0])
	w.worker("p", "w", w.createPool("p", nil), 1)
	leader, followers := w.FindLeader()
	for _, n := range []*local.Node{followers[0], leader, followers[1]} { // move one node at a time, as in the manual
		w.Must(n.Process.Stop())
		var err error
		n.Address, err = freeport.Find("127.0.0.1")
		w.Must(err)
		w.Must(w.StartNode(slices.Index(w.Nodes, n)))
		all := w.Dial(w.Admin, w.Nodes...)
		w.WaitUntil("all nodes to know the address of "+n.Name, func() bool {
			for _, r := range all.Survey(w.ctx) {
				if !r.Status.GetReady() || !slices.ContainsFunc(r.Status.Members, func(m *pb.Member) bool { return m.Address == n.Address }) {
					return false
				}
			}
			return true
		})
		w.WaitUntil("the Go client to see a node", func() bool {
			return slices.ContainsFunc(w.AdminClient.Survey(w.ctx), func(r client.NodeReport) bool { return r.Status != nil })
		})
		w.WaitUntil("the command line to remember "+n.Name, func() bool {
			w.weir(ci, "jobs")
			return exec.Command("grep", "-rqFx", n.Address, filepath.Join(w.userCacheDir(), "weir", "members")).Run() == nil
		})
		// Make the original leader lead again. After an unplanned election, the worker could
		// otherwise be left knowing only the last of the old addresses.
		if n == followers[0] {
			w.WaitUntil(leader.Name+" to lead", func() bool {
				if w.NodeStatus(leader).GetState() == "leader" {
					return true
				}
				_, _ = all.Members().TransferLeadership(w.ctx, &pb.TransferLeadershipRequest{To: leader.Name})
				return false
			})
		}
		w.ok(ci, "submit", "--pool", "p", "--", "true")
	}
	w.waitForJob(3)
	w.WaitUntil("a status", func() bool { return w.weir(ci, "status").Code == 0 })
	w.checkRefused(w.weir(ci, "submit", "--pool", "p", "--", "true"), 0, "no address in the capability answers")
	w.WaitUntil("the refresh", func() bool { return strings.Contains(w.weir("", "cap", "refresh", ci).Err, w.Nodes[2].Address) })
	w.checkRefused(w.weir(unused, "status"), 3)
}

// After all nodes have moved at once, commands that run on a stopped node still find the other
// nodes, although the addresses in its Raft log or in --join are outdated.
func TestAllNodesMoveAtOnce(t *testing.T) {
	testenv.Slow(t, "runs whole clusters as processes")
	t.Parallel()
	w := start(t, local.Config{})
	capFile, ci := w.createPool("p", nil), w.createClient("ci")
	worker := w.worker("p", "w", capFile, 1)
	job := w.runBuild(ci, "echo", "from before")
	w.nodeWithLog(job)
	w.Must(worker.Stop())
	w.stopNodes()
	nodes := w.Nodes
	oldJoin := nodes[1].Address
	for _, n := range nodes {
		var err error
		n.Address, err = freeport.Find("127.0.0.1")
		w.Must(err)
	}
	w.Must(w.StartNode(1))
	w.Must(w.StartNode(2))
	w.WaitUntil("recover to see the leader", func() bool {
		return strings.Contains(strings.ReplaceAll(w.onNode(nodes[0], "recover").Out, "\n", " "), "the cluster has a leader")
	})

	w.Must(w.StartNode(0))
	w.WaitUntil("a capability with the new addresses", func() bool {
		said := w.weir("", "cap", "refresh", ci, "--node", nodes[0].Address).Err
		return !slices.ContainsFunc(nodes, func(n *local.Node) bool { return !strings.Contains(said, n.Address) })
	})
	if log := w.ok(ci, "logs", fmt.Sprint(job)); !strings.Contains(log, "from before") {
		t.Errorf("the log is %q", log)
	}

	w.WaitUntil("the node to store the others' new addresses", func() bool {
		return slices.Contains(raftnode.StoredAddresses(nodes[0].DataDir()), nodes[1].Address)
	})
	w.Must(nodes[0].Process.Stop())
	var a answer
	w.WaitUntil("reset to find the leader", func() bool {
		a = w.weir("", "server", "reset", "--yes", "--data-dir", nodes[0].DataDir(), "--tls-dir", nodes[0].TLSDir(), "--join", oldJoin)
		return a.Code == 0
	})
	w.checkRefused(a, 0, nodes[1].Address, "into --join")
}
