package raftnode

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// skipUnderRaceDetector skips a test in which a member's address changes. hashicorp/raft 1.7.3 then replaces its
// record of that peer while replication reads the peer's unchanged id (hashicorp/raft#681).
func skipUnderRaceDetector(t testing.TB) {
	if build, ok := debug.ReadBuildInfo(); ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("hashicorp/raft has a data race when an address changes: make test-slow")
	}
}

func (n *testNode) takeNewAddress() {
	skipUnderRaceDetector(n.cluster.t)
	var err error
	n.addr, err = freeport.Find("127.0.0.1")
	must(n.cluster.t, err)
}

// stoppedCluster returns a cluster of voters that have committed the command "before", and were
// then killed.
func stoppedCluster(t *testing.T, size int) *testCluster {
	c := newTestCluster(t, size, nil)
	c.startAll()
	c.propose("before")
	c.converge("before")
	for _, n := range c.nodes {
		n.kill()
	}
	return c
}

// awaitStoredAddresses waits until Raft's configuration has the addresses of the nodes that run.
func (c *testCluster) awaitStoredAddresses() {
	c.t.Helper()
	running := slices.DeleteFunc(slices.Clone(c.nodes), func(n *testNode) bool { return n.stop == nil })
	eventually(c.t, "the new addresses", func() error {
		for _, n := range running {
			for _, other := range running {
				if stored := configuredServers(n.node.raft.Load()); !strings.Contains(fmt.Sprint(stored), string(identity.RaftAddress(other.node.self))) {
					return fmt.Errorf("%s has %v, without %s", n.name, stored, other.node.self)
				}
			}
		}
		return nil
	})
}

func TestMovedNodesElectALeader(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	skipUnderRaceDetector(t)
	t.Parallel()
	moveAll := func(c *testCluster) {
		for _, n := range c.nodes {
			n.takeNewAddress()
		}
	}
	for name, move := range map[string]func(*testCluster){
		"all": moveAll,
		"two, and the third has the old join addresses": func(c *testCluster) {
			old := c.addresses()
			c.nodes[0].takeNewAddress()
			c.nodes[1].takeNewAddress()
			c.tune = func(config *Config) { config.Join = old }
		},
		"each to the next one's address": func(c *testCluster) {
			n := c.nodes
			n[0].addr, n[1].addr, n[2].addr = n[1].addr, n[2].addr, n[0].addr
		},
		"all, and each lists only n1": func(c *testCluster) {
			moveAll(c)
			c.tune = func(config *Config) { config.Join = c.addresses()[:1] }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := stoppedCluster(t, 3)
			move(c)
			c.startAll()
			c.propose("after")
			c.converge("before", "after")
			c.awaitStoredAddresses()
			c.voters("n1", "n2", "n3")
		})
	}
}

// Two voters that have moved find each other through a non-voter, although that node has moved too.
func TestMovedVotersMeetThroughANonvoter(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, func(config *Config) { config.MayVote = func(NodeID) error { return ErrNoVote } })
	c.startAll()
	c.propose("before")
	hub := c.add("n4")
	hub.start()
	c.converge("before")
	c.awaitStoredAddresses()
	for _, n := range c.nodes {
		n.kill()
		n.takeNewAddress()
	}
	keepVotes := c.tune
	c.tune = func(config *Config) { keepVotes(config); config.Join = []string{hub.addr} }
	for _, n := range c.nodes[1:] {
		n.start()
	}
	c.propose("after")
	c.converge("before", "after")
	c.awaitStoredAddresses()
	if m, err := hub.node.findMember("n4"); err != nil || m.Voter {
		t.Errorf("the move gave n4 a vote: %+v, %v", m, err)
	}
}

func TestMoveToTheAddressOfAStoppedMemberKeepsThatMember(t *testing.T) {
	skipUnderRaceDetector(t)
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	for _, down := range []int{0, 2} {
		// the stopped member comes before, and then after, the moved one in Raft's configuration
		c := stoppedCluster(t, 3)
		stored := c.nodes[0].node.storedPeers()
		byID := func(i int) *testNode {
			return c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return n.name == stored[i].Name })]
		}
		stopped, moved := byID(down), byID(1)
		stopped.addr, moved.addr = moved.addr, stopped.addr
		moved.start()
		byID(2 - down).start()
		c.propose("after")
		c.awaitStoredAddresses()
		c.voters("n1", "n2", "n3")
		stopped.start()
		c.converge("before", "after")
		c.awaitStoredAddresses()
	}
}

func TestMovedMemberMustHaveItsCertificate(t *testing.T) {
	t.Parallel()
	c := stoppedCluster(t, 3)
	seeker, moved := c.nodes[0], c.nodes[1]
	stored := moved.node.self
	seeker.takeNewAddress()
	moved.takeNewAddress()
	moved.name, moved.tls = "other", c.ca.Issue(t, "other") // the node has n2's data, but another name and certificate
	seeker.start()
	moved.start()
	eventually(t, "advice that fits a move", func() error {
		seeker.node.mu.Lock()
		defer seeker.node.mu.Unlock()
		if report := seeker.node.boot; !strings.Contains(report, "have moved into --join") ||
			strings.Contains(report, "restore") || moved.node.raft.Load() == nil {
			return errors.New(report)
		}
		return nil
	})
	seeker.node.identifyNodeAt(t.Context(), moved.addr)
	if found := seeker.node.addresses.withCurrentAddress(stored); found != stored {
		t.Fatalf("a node with another name counts as %s", found)
	}
	seeker.node.addresses.recordMove(stored, moved.addr) // as if n2 had been there a moment ago
	if _, err := seeker.node.stream.Dial(identity.RaftAddress(stored), patient.RPC); err == nil {
		t.Error("Raft is connected to a node with another name")
	}
}

func TestMoveRefusesACopyOfARunningMember(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := stoppedCluster(t, 3)
	original, copied := c.nodes[2], t.TempDir()
	must(t, os.CopyFS(copied, os.DirFS(original.dir)))
	c.startAll()
	c.propose("after")
	c.converge("before", "after")
	stored, leader, seeker := original.node.self, c.leader(), c.nodes[0]
	twin := c.add("n3")
	twin.dir = copied
	twin.start()
	eventually(t, "the copy to run", func() error {
		if twin.node.raft.Load() == nil {
			return errors.New("not yet")
		}
		return nil
	})
	seeker.node.identifyNodeAt(t.Context(), twin.addr)
	if found := seeker.node.addresses.withCurrentAddress(stored); found != stored {
		t.Errorf("a follower takes the copy for %s", found)
	}
	if err := leader.node.moveMember(t.Context(), Member{Peer: stored, Voter: true}, twin.node.self); err == nil {
		t.Error("the leader has moved the member to its copy")
	}
}

func TestFoundAddressYieldsToTheConfiguration(t *testing.T) {
	var book addressBook
	first, later := Peer{ID: "id", Name: "n1", Address: "a:1"}, Peer{ID: "id", Name: "n1", Address: "c:1"}
	book.recordMove(first, "b:1")
	if got := book.withCurrentAddress(later); got != later {
		t.Errorf("the configuration has %s, the book %s", later, got)
	}
	book.dropOutdated([]Peer{later})
	if got := book.withCurrentAddress(first); got != first {
		t.Errorf("the member is back at %s, the book has %s", first, got)
	}
}
