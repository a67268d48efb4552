package raftnode

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode/internal/storage"
	"github.com/weirbuild/weir/raftnode/internal/transport"
)

func TestNewNodeIsNotToldToReset(t *testing.T) {
	if why := new(Node).notReadyReason(Status{}, false); !strings.Contains(why, "waits for a leader") {
		t.Errorf("a node that knows no members says %q", why)
	}
	if why := new(Node).notReadyReason(Status{Members: make([]Member, 2)}, false); why != notMember {
		t.Errorf("a removed node says %q", why)
	}
}

func TestDecideBootstrap(t *testing.T) {
	a, b, c := Peer{ID: "a", Name: "na", Address: "h:1"}, Peer{ID: "b", Name: "nb", Address: "h:2"}, Peer{ID: "c", Name: "nc", Address: "h:3"}
	d, e := Peer{ID: "d", Name: "nd", Address: "h:4"}, Peer{ID: "e", Name: "ne", Address: "h:5"}
	empty5 := func(p Peer) helloAnswer { return helloAnswer{address: p.Address, peer: p, expect: 5} }
	empty := func(p Peer) helloAnswer { return helloAnswer{address: p.Address, peer: p, expect: 3} }
	silent := helloAnswer{address: "h:9", err: errors.New("refused")}
	of := func(p Peer, cluster ClusterID) helloAnswer {
		return helloAnswer{address: p.Address, peer: p, cluster: cluster}
	}
	for name, test := range map[string]struct {
		self    Peer
		expect  int
		answers []helloAnswer
		want    string // "join ID", "make NAMES", "refuse", or a part of the reason to wait
	}{
		"the smallest id makes it":             {a, 3, []helloAnswer{empty(b), empty(c)}, "make na nb nc"},
		"the others wait for it":               {b, 3, []helloAnswer{empty(a), empty(c)}, "waiting for na (h:1) to make the cluster"},
		"its own address among the others":     {a, 2, []helloAnswer{{address: "x", peer: a}, {address: b.Address, peer: b, expect: 2}}, "make na nb"},
		"one node under two addresses":         {a, 3, []helloAnswer{empty(b), empty(b)}, "2 of the 3 expected"},
		"too few":                              {a, 3, []helloAnswer{empty(b)}, "2 of the 3 expected"},
		"a known cluster wins over everything": {a, 3, []helloAnswer{empty(b), silent, of(c, "K")}, "join K"},
		"also over others' settings": {a, 3,
			[]helloAnswer{empty5(b), {address: "h:2", peer: d, timings: WAN.sharedTimings()}, of(c, "K")}, "join K"},
		"a wiped majority waits for the rest": {a, 3, []helloAnswer{empty(b), silent}, "every join address has answered"},
		"even when enough empty ones are there": {a, 2,
			[]helloAnswer{empty(Peer{ID: "b", Name: "nb", Address: "h:2"}), silent}, "with the same --bootstrap-expect"},
		"alone":                                 {a, 1, nil, "make na"},
		"alone with a silent other":             {a, 1, []helloAnswer{silent}, "every join address"},
		"never makes one":                       {a, 0, []helloAnswer{empty(b)}, "does not create one"},
		"is added by hand":                      {a, 0, nil, "weir raft add a h:1 --name na"},
		"two clusters":                          {a, 3, []helloAnswer{of(b, "K"), of(c, "L")}, "belong to 2 different clusters"},
		"a cluster before and after a recovery": {a, 3, []helloAnswer{of(b, "K"), of(c, "K.1-ab")}, "join K.1-ab"},
		"other timings": {a, 2, []helloAnswer{{
			address: "h:2",
			peer:    b,
			expect:  2,
			timings: WAN.sharedTimings(),
		}}, "nb (h:2) runs profile wan (1500 ms), this node runs local (200 ms): start all"},
		"the same timings":                   {a, 2, []helloAnswer{{address: "h:2", peer: b, expect: 2, timings: Local.sharedTimings()}}, "make na nb"},
		"five, and the third makes it not":   {c, 5, []helloAnswer{empty5(a), empty5(b), empty5(d), empty5(e)}, "waiting for na (h:1) to make the cluster"},
		"five, and the smallest id makes it": {a, 5, []helloAnswer{empty5(e), empty5(c), empty5(d), empty5(b)}, "make na nb nc nd ne"},
		"four of five":                       {a, 5, []helloAnswer{empty5(b), empty5(c), empty5(d)}, "4 of the 5 expected"},
		"five, one of them silent":           {a, 5, []helloAnswer{empty5(b), empty5(c), empty5(d), silent}, "every join address"},
		"a name twice":                       {a, 3, []helloAnswer{empty(Peer{ID: "z", Name: "na", Address: "h:4"})}, "refuse"},
	} {
		d := decideBootstrap(test.self, test.expect, Local.sharedTimings(), test.answers)
		got := d.waits
		switch {
		case d.refuse != nil:
			got = "refuse"
		case d.join != "":
			got = "join " + string(d.join)
		case d.make != nil:
			got = "make"
			for _, p := range d.make {
				got += " " + p.Name
			}
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
}

// An even number of nodes forms a cluster, with a warning at the first start only.
func TestBootstrapWarnsOfAnEvenNumberOfNodes(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	for expect, want := range map[int]int{1: 0, 2: 2} {
		var log syncBuffer
		c := newTestCluster(t, expect, func(c *Config) { c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log}) })
		c.startAll()
		c.propose("a")
		c.converge("a")
		must(t, c.nodes[0].shutdown())
		c.nodes[0].start() // a node with data ignores BootstrapExpect
		c.propose("b")
		c.converge("b")
		if got := strings.Count(log.String(), "an even number of nodes"); got != want {
			t.Errorf("%d nodes: %d warnings, want %d", expect, got, want)
		}
	}
}

// syncBuffer is a buffer that several nodes log to.
type syncBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.String()
}

func TestEmptyNodeAgreesToOneClusterAtATime(t *testing.T) {
	n := &Node{}
	must(t, n.acceptClaim("A"))
	must(t, n.acceptClaim("A"))
	if n.acceptClaim("B") == nil {
		t.Fatal("agreed to two")
	}
	n.promisedAt = n.promisedAt.Add(-claimTimeout)
	must(t, n.acceptClaim("B"))
}

func TestWipedNodeIsReplaced(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		c := newTestCluster(t, 3, tune)
		c.startAll()
		leader := c.leader()
		c.propose("a")
		gone := c.followers(leader)[0]
		old := gone.node.ID()
		gone.wipe()
		gone.start()
		c.voters("n1", "n2", "n3")
		c.converge("a")
		if gone.node.ID() == old {
			t.Fatal("a wiped node has its old identity")
		}
		c.propose("b")
		c.converge("a", "b")
	})
}

func TestWipedLeaderIsReplaced(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	leader := c.leader()
	c.propose("a")
	leader.wipe()
	leader.start()
	c.voters("n1", "n2", "n3")
	c.converge("a")
}

func TestTwoWipedNodesOfThreeMakeNoSecondCluster(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.leader()
	c.propose("a")
	c.converge("a")
	cluster := c.nodes[2].node.ClusterID()
	backup := t.TempDir() // so that the cluster can be saved in the end
	c.nodes[0].kill()
	must(t, os.CopyFS(backup, os.DirFS(c.nodes[0].dir)))
	c.nodes[0].wipe()
	c.nodes[1].wipe()

	// While the node that kept its data is down, the wiped nodes know no cluster and wait.
	c.nodes[2].kill()
	c.nodes[0].start()
	c.nodes[1].start()
	eventually(t, "the report", func() error {
		why := c.nodes[0].node.Status().Why
		for _, part := range []string{"n2 (" + c.nodes[1].addr + ") says", "cannot reach " + c.nodes[2].addr, "every join address"} {
			if !strings.Contains(why, part) {
				return fmt.Errorf("%q lacks %q", why, part)
			}
		}
		return nil
	})

	// Once that node is back, the wiped nodes learn its cluster, and wait for a leader.
	c.nodes[2].start()
	eventually(t, "the report", func() error {
		for _, n := range c.nodes[:2] {
			if s := n.node.Status(); s.ClusterID != cluster || s.Ready || !strings.Contains(s.Why, "no leader") {
				return fmt.Errorf("%+v", s)
			}
		}
		return nil
	})
	if s := c.nodes[2].node.Status(); s.Leads || s.Ready {
		t.Fatalf("the survivor leads: %+v", s)
	}

	// Restoring a second disk brings the cluster back.
	c.nodes[0].kill()
	must(t, os.RemoveAll(c.nodes[0].dir))
	must(t, os.CopyFS(c.nodes[0].dir, os.DirFS(backup)))
	c.nodes[0].start()
	c.voters("n1", "n2", "n3")
	c.converge("a")
}

func TestNodeOfAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.leader()
	stranger := c.add("n2")
	stranger.start()
	c.voters("n1", "n2")
	stranger.kill()

	foreign := ClusterID("11111111-1111-4111-8111-111111111111")
	must(t, storage.WriteIDs(stranger.dir, stranger.node.ID(), foreign))
	stranger.start()
	own := c.nodes[0].node.ClusterID()
	to := Peer{ID: c.nodes[0].node.ID(), Name: "n1", Address: c.nodes[0].addr}
	err := stranger.node.stream.SendRequest(t.Context(), to, transport.ForRaft, foreign)
	if !errors.Is(err, ErrWrongCluster) || !strings.Contains(err.Error(), string(own)) || !strings.Contains(err.Error(), string(foreign)) {
		t.Fatalf("the error does not name both clusters: %v", err)
	}
	eventually(t, "the audit", func() error {
		c.nodes[0].mu.Lock()
		defer c.nodes[0].mu.Unlock()
		if len(c.nodes[0].audit) == 0 {
			return errors.New("nothing was audited")
		}
		return nil
	})
}

func TestDataDirectoryOfAnotherClusterIsRefused(t *testing.T) {
	t.Parallel()
	checkOtherClusterIsRefused(t, (*testNode).start)
}

func TestDataDirectoryOfAnotherClusterIsRefusedAfterATimeout(t *testing.T) {
	t.Parallel()
	checkOtherClusterIsRefused(t, func(n *testNode) {
		n.cluster.net.cut(n.addr)
		n.start()
		testenv.Receive(t, n.node.compared)
		n.cluster.net.heal(n.addr)
	})
}

func checkOtherClusterIsRefused(t *testing.T, start func(*testNode)) {
	one := newTestCluster(t, 1, nil)
	one.startAll()
	one.leader()
	other := newTestCluster(t, 1, nil)
	other.startAll()
	other.leader()
	must(t, other.nodes[0].shutdown())
	moved := one.add("n2")
	moved.dir = other.nodes[0].dir
	start(moved)
	err := testenv.Receive(t, moved.ended)
	moved.ended <- err
	if _, wrong := errors.AsType[*ConfigError](err); !wrong {
		t.Errorf("a service manager would start it again: %v", err)
	}
	for _, part := range []string{moved.dir, string(one.nodes[0].node.ClusterID()), string(moved.node.ClusterID())} {
		if !errors.Is(err, ErrWrongCluster) || !strings.Contains(err.Error(), part) {
			t.Fatalf("%v lacks %q", err, part)
		}
	}
}

func TestLoneNodeMayMove(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.propose("a")
	must(t, c.nodes[0].shutdown())
	c.nodes[0].addr = c.add("spare").addr
	c.nodes = c.nodes[:1]
	c.startAll()
	c.propose("b")
	eventually(t, "the new address", func() error {
		if m := c.nodes[0].node.storedPeers(); m[0].Address != c.nodes[0].addr {
			return fmt.Errorf("%v", m)
		}
		return nil
	})
}

func TestMoreNodesJoinAndVote(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.propose("a")
	c.add("n2").start()
	c.add("n3").start()
	c.voters("n1", "n2", "n3")
	c.converge("a")
}

func TestMovedNodeIsFoundAgain(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	moved := c.followers(c.leader())[0]
	moved.kill()
	spare := c.add("spare") // added only to get a free address
	c.nodes = c.nodes[:3]
	skipUnderRaceDetector(t)
	moved.addr = spare.addr
	moved.start()
	c.propose("a")
	c.converge("a")
	eventually(t, "the new address", func() error {
		for _, m := range c.leader().node.storedPeers() {
			if m.Name == moved.name && m.Address == moved.addr {
				return nil
			}
		}
		return errors.New("not known")
	})
}

// A moved node stops asking once any node confirms the move, so only the leader may confirm it.
func TestFollowerDoesNotConfirmAMove(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.propose("a")
	c.converge("a")
	followers := c.followers(c.leader())
	moved := followers[1].node.self
	moved.Address = c.add("spare").addr
	c.nodes = c.nodes[:3]
	if done, err := followers[0].node.admitPeer(t.Context(), moved); done && err != nil {
		t.Errorf("the move is confirmed, but failed: %v", err)
	}
}

func TestRemoveKeepsALiveMajority(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	dead := c.followers(c.leader())[0]
	dead.kill()
	live := c.followers(dead)
	// remove calls Remove on the current leader, and tries again if that node has lost its
	// leadership.
	remove := func(who string, force bool) (err error) {
		eventually(t, "an answer", func() error {
			leader := c.leader()
			if err = leader.node.Remove(t.Context(), who, force); errors.Is(err, ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) {
				return err
			}
			return nil
		})
		return err
	}
	eventually(t, "its silence", func() error {
		for _, m := range c.leader().node.Members() {
			if m.Name == dead.name && m.Health != Silent {
				return fmt.Errorf("%+v", m)
			}
		}
		return nil
	})
	if err := remove(live[0].name, true); !errors.Is(err, ErrRefused) {
		t.Fatalf("removed one of the last two that work: %v", err)
	}
	if err := remove("nobody", false); !errors.Is(err, ErrNoMember) {
		t.Fatal(err)
	}
	if err := remove(dead.name, false); err != nil && !errors.Is(err, ErrNoMember) { // the first attempt's outcome may be unknown
		t.Fatal(err)
	}
	c.nodes = live
	c.propose("a")
	c.converge("a")
	c.nodes = append(live, dead)
}

// A removed node reports its removal and how to rejoin, also after a restart.
func TestRemovedNodeReportsItsRemoval(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for what, down := range map[string]bool{"removed alive": false, "removed while it was down": true} {
		t.Run(what, func(t *testing.T) { removedNodeSaysSo(t, down) })
	}
}

func TestVoterThatHasJustDiedDoesNotCount(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.propose("a")
	c.converge("a")
	leader := c.leader()
	followers := c.followers(leader)
	followers[0].kill()
	if err := leader.node.Demote(t.Context(), followers[1].node.ID(), true); !errors.Is(err, ErrRefused) {
		t.Errorf("the only other voter that lives was demoted: %v", err)
	}
}

func removedNodeSaysSo(t *testing.T, down bool) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.propose("a")
	c.converge("a")
	leader := c.leader()
	gone := c.followers(leader)[0]
	if down {
		gone.kill()
	}
	if err := leader.node.Remove(t.Context(), gone.name, true); err != nil {
		t.Fatal(err)
	}
	says := func() error {
		if s := gone.node.Status(); !strings.Contains(s.Why, "it was removed") {
			return fmt.Errorf("%s: %q", s.State, s.Why)
		}
		return nil
	}
	gone.kill()
	gone.start()
	eventually(t, "the removed node to say so", says)
	c.nodes = c.followers(gone)
	c.propose("b")
	c.nodes = append(c.nodes, gone)
}

// Two nodes without a leader ask each other repeatedly, and each quotes the other's status in its
// own. The texts must not grow.
func TestReportsOfWaitingNodesDoNotGrow(t *testing.T) {
	s := Status{ClusterID: "c1", State: "follower"}
	var reports []string
	for range 3 {
		s.Why = describeWait("joining cluster c1", []helloAnswer{{address: "n2:7000", says: statusLine(s)}})
		reports = append(reports, s.Why)
	}
	if reports[2] != reports[1] {
		t.Errorf("the reports are %q", reports)
	}
}

func TestFirstElectionWaitsForNoTimeout(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, func(c *Config) { c.Profile = Profile{"endless", time.Hour, time.Hour, time.Hour, time.Minute} })
	for range 2 {
		c.startAll()
		c.leader()
		must(t, c.nodes[0].shutdown())
	}
}
