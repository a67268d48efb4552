//go:build linux

package clustertest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/scheduler"
)

// The leader tries to transfer its leadership to a node that is cut off. Nothing is committed
// during the attempt, and then the leader's term continues. Every grant, result and log that was
// rejected meanwhile is retried, without an election.
func TestTransferToUnreachableNode(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{Change: func(cfg *scheduler.Config) { cfg.Profile = "default" }})
	builds := NewBuilds()
	waiting, with := c.NewLedger(builds), c.NewPool("q", nil)
	begin := func() *Worker { return c.StartWorker(with, "q", "late", 4, builds) }
	late := begin()
	c.Wait("the worker to register", func() (known bool) {
		c.Leader().Server.Store().View(func(s *fsm.State) { _, known = s.Worker("q", "late") })
		return known
	})
	c.must(late.Stop())
	ci := c.Client(c.NewClient("other"))
	for i := range 4 {
		_, err := waiting.Submit(c.Context(), ci, submit("q", fmt.Sprint("late", i), "ok", "1"))
		c.must(err)
	}

	leader, followers := c.leaderAndFollowers()
	away := followers[0]
	term, silences := leader.Server.Store().Node().Status().Term, c.countSilences(away)
	runWorkload(t, c, 400, func() { c.offerInVain(leader, away, func() { begin() }) }).onlyAttempts()
	waiting.Verify(c.Admin)
	if now := leader.Server.Store().Node().Status().Term; now != term && c.countSilences(away) == silences {
		t.Errorf("the leader was in term %d and is in term %d, though no node that it could reach had missed it", term, now)
	}
}

// countSilences counts the logged timeouts between the leader and its followers, which occur on a
// busy machine. It ignores the log lines of the node but.
func (c *Cluster) countSilences(but *Node) (n int) {
	for line := range strings.Lines(c.Log()) {
		if !strings.Contains(line, but.Name+".raft") &&
			(countMissedLeaders(line) > 0 || strings.Contains(line, "failed to contact quorum")) {
			n++
		}
	}
	return n
}

// offerInVain makes the leader try twice to transfer its leadership to a node that is cut off. The
// function during runs meanwhile.
func (c *Cluster) offerInVain(leader, away *Node, during func()) {
	c.t.Helper()
	others := slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(name string) bool { return name == away.Name })
	last := func(n *Node) uint64 { return n.Server.Store().Node().Status().LastIndex }
	c.Net.Split([]string{away.Name}, others)
	defer c.Net.Join([]string{away.Name}, others)
	has := last(away)
	// Raft does not tell a lagging node to start an election
	c.Wait("it to miss something", func() bool { return last(leader) > has+1 })
	offered := make(chan error, 1)
	go func() {
		var err error
		for range 2 {
			if err = leader.Server.Store().Node().Transfer(c.Context(), away.Name); err == nil {
				break
			}
		}
		offered <- err
	}()
	during()
	if err := testenv.Receive(c.t, offered); err == nil {
		c.t.Error("a node that is cut off has become the leader")
	}
}
