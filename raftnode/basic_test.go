package raftnode

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// withEachStore runs a test over both log stores.
func withEachStore(t *testing.T, test func(t *testing.T, tune func(*Config))) {
	for _, store := range []string{Bolt, WAL} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			test(t, func(c *Config) { c.LogStore = store })
		})
	}
}

func TestThreeNodesMakeOneClusterAndSurviveTheirLeader(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		c := newTestCluster(t, 3, tune)
		c.startAll()
		first := c.leader()
		c.voters("n1", "n2", "n3")
		for _, n := range c.nodes {
			if n.node.ClusterID() != first.node.ClusterID() {
				t.Fatalf("%s is of cluster %s", n.name, n.node.ClusterID())
			}
		}
		c.propose("a")
		first.kill()
		second := c.leader()
		if second == first {
			t.Fatal("the dead lead")
		}
		c.propose("b")
		first.start()
		c.converge("a", "b")
	})
}

func TestFiveNodesMakeOneClusterAndSurviveTwo(t *testing.T) {
	t.Parallel()
	// Each round of an election may cost twenty TLS handshakes, all in this process. With shorter
	// timeouts, a busy machine finishes none of them before the next round begins.
	c := newTestCluster(t, 5, func(config *Config) {
		// A new connection takes three round trips, and a heartbeat one. With less time for a call, a
		// busy machine keeps its leader, but that leader never reaches a restarted node.
		config.Profile.RPC = 6 * config.Profile.Heartbeat
	})
	c.startAll()
	first := c.leader()
	c.voters("n1", "n2", "n3", "n4", "n5")
	for _, n := range c.nodes {
		if n.node.ClusterID() != first.node.ClusterID() {
			t.Fatalf("%s is of cluster %s", n.name, n.node.ClusterID())
		}
	}
	c.propose("a")
	first.kill()
	second := c.leader()
	c.propose("b")
	second.kill()
	c.leader()
	c.propose("c")
	first.start()
	second.start()
	c.converge("a", "b", "c")
}

func TestSingleNode(t *testing.T) {
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		c := newTestCluster(t, 1, tune)
		c.startAll()
		c.propose("a")
		must(t, c.nodes[0].shutdown())
		c.startAll()
		c.propose("b")
		c.converge("a", "b")
	})
}

func TestGracefulStopHandsOver(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	first := c.leader()
	term, number := testenv.Receive(t, first.terms), first.node.Status().Term
	must(t, first.shutdown())
	if term.Err() == nil { // the leadership transfer or the stop ends the term, whichever is noticed first
		t.Fatal("the term has not ended")
	}
	// The next leader started its election at once, before any timeout. The old leader may have stepped down
	// without learning the new term, so ask the others.
	if !slices.ContainsFunc(c.followers(first), func(n *testNode) bool { return n.node.Status().Term > number }) {
		t.Fatalf("%s stopped while it led, in term %d", first.name, number)
	}
	c.propose("a")
}

// If the first candidate cannot take over, another one does.
func TestLeadershipGoesToANodeThatTakesIt(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.propose("a")
	c.converge("a")
	leader := c.leader()
	var candidates []Member
	eventually(t, "two candidates", func() error {
		candidates = leader.node.transferCandidates()
		if len(candidates) != 2 {
			return fmt.Errorf("%v", candidates)
		}
		return nil
	})
	node := func(m Member) *testNode {
		return c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return n.name == m.Name })]
	}
	node(candidates[0]).faults.Stall() // the node still answers, but cannot write and so cannot stand for election
	must(t, leader.node.Transfer(t.Context(), ""))
	eventually(t, candidates[1].Name+" to lead", func() error {
		if s := node(candidates[1]).node.Status(); !s.Leads {
			return fmt.Errorf("%+v", s)
		}
		return nil
	})
}

// Leadership does not go to a dead node, even if its log is as complete as the others'.
func TestLeadershipGoesToALiveNode(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 5, nil)
	c.startAll()
	c.propose("a")
	c.converge("a")
	leader := c.leader()
	var dead *testNode
	for _, m := range leader.node.Members() { // the order in which Raft looks for a successor
		if dead == nil && m.Name != leader.name {
			dead = c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return n.name == m.Name })]
		}
	}
	dead.kill()
	eventually(t, "its silence", func() error {
		if c.leader().node.isAlive(dead.node.ID()) {
			return errors.New("it is held for alive")
		}
		return nil
	})
	must(t, c.leader().node.Transfer(t.Context(), ""))
}

func TestProposalsAreAnsweredByPosition(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		c := newTestCluster(t, 3, tune)
		c.startAll()
		leader := c.leader()
		const count = 5000
		results := make([]any, count)
		var pending sync.WaitGroup
		pending.Add(count)
		for i := range count {
			leader.node.ProposeAsync(fmt.Appendf(nil, "c%d", i), func(result any, err error) {
				if err != nil {
					t.Error(err)
				}
				results[i] = result
				pending.Done()
			})
		}
		pending.Wait()
		for i, r := range results {
			if r != i+1 {
				t.Fatalf("command %d has result %v", i, r)
			}
		}
		if leader.machine.batches > count/10 {
			t.Errorf("%d entries for %d commands", leader.machine.batches, count)
		}
		c.converge(fmt.Sprintf("c%d", count-1))
	})
}

func TestProposeRequiresLeader(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	leader := c.leader()
	follower := c.followers(leader)[0]
	if _, err := follower.node.Propose(t.Context(), []byte("x")); !errors.Is(err, ErrNotLeader) {
		t.Fatalf("a follower says %v", err)
	}
	if err := follower.node.Verify(t.Context()); !errors.Is(err, ErrNotLeader) {
		t.Fatalf("a follower verifies: %v", err)
	}
	if _, err := leader.node.Propose(t.Context(), make([]byte, MaxCommand+1)); !errors.Is(err, ErrTooLarge) {
		t.Fatalf("a large command: %v", err)
	}
	if known, ok := follower.node.Leader(); !ok || known.Name != leader.name {
		t.Fatalf("the follower's leader is %v", known)
	}
	must(t, leader.node.Verify(t.Context()))
}

func TestProposalsOfACutOffLeaderAreUnknown(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	old := c.leader()
	term := testenv.Receive(t, old.terms)
	c.propose("before")
	c.net.cut(old.addr)
	_, err := old.node.Propose(t.Context(), []byte("lost"))
	if !errors.Is(err, ErrUnknownOutcome) && !errors.Is(err, ErrNotLeader) {
		t.Fatalf("the cut-off leader says %v", err)
	}
	testenv.Receive(t, term.Done())
	if err := old.node.Verify(t.Context()); !errors.Is(err, ErrNotLeader) {
		t.Fatalf("the cut-off leader verifies: %v", err)
	}
	c.leader(old)
	c.propose("after")
	c.net.heal(old.addr)
	c.converge("before", "after")
	if slices.Contains(old.applied(), "lost") {
		t.Fatal("a proposal of the cut-off leader was applied")
	}
}

func TestVerifiedReadShowsWhatWasAcknowledged(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	for i := range 20 {
		command := fmt.Sprint(i)
		c.propose(command)
		var reader *testNode
		eventually(t, "a verified read", func() error {
			reader = c.leader()
			return reader.node.Verify(t.Context())
		})
		if !slices.Contains(reader.applied(), command) {
			t.Fatalf("a verified read on %s does not show command %d", reader.name, i)
		}
	}
}

func TestTransfer(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	leader := c.leader()
	to := c.followers(leader)[1]
	c.makeLeader(to)
	eventually(t, "a leader to refuse an unknown member", func() error {
		if err := c.leader().node.Transfer(t.Context(), "nobody"); !errors.Is(err, ErrNoMember) || !strings.Contains(err.Error(), "weir raft list") {
			return fmt.Errorf("it says %v", err)
		}
		return nil
	})
}

// A follower learns of a commit slightly later than the leader. CatchUp waits until the follower
// has applied it.
func TestFollowersCatchUp(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	leader := c.leader()
	for i := range 10 {
		command := fmt.Sprint(i)
		c.propose(command)
		for _, n := range c.followers(leader) {
			eventually(t, n.name+" to catch up", func() error { return n.node.CatchUp(t.Context()) })
			if !slices.Contains(n.applied(), command) {
				t.Errorf("%s caught up without command %s", n.name, command)
			}
		}
	}
}
