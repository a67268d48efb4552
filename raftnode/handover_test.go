package raftnode

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// makeLeader transfers leadership to n, and waits until it leads.
func (c *testCluster) makeLeader(n *testNode) {
	c.t.Helper()
	eventually(c.t, n.name+" to lead", func() error {
		now := c.leader()
		if now == n {
			return nil
		}
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		return errors.Join(ErrNotLeader, now.node.Transfer(ctx, n.name))
	})
}

// After transfers to a follower whose disk hangs have failed, the leader commits every command: in its
// first term, and each time it is elected again.
func TestFailedTransferStopsNoCommits(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.voters("n1", "n2", "n3")
	first := c.leader()
	const wantTerms, maxRounds = 3, 10 // on a busy machine, an election can spoil a round
	for round, checked := 0, 0; checked < wantTerms; round++ {
		if round == maxRounds {
			t.Fatalf("the leader kept its term in only %d of %d rounds of failed transfers", checked, round)
		}
		hung := c.followers(first)[0]
		hung.faults.Stall()
		c.propose("an entry that stalls the follower")
		if first.checkCommitsAfterFailedTransfers(hung) {
			checked++
		}
		c.net.cut(first.addr)
		first.awaitStepDown()
		hung.faults.Resume()
		c.net.heal(first.addr)
		c.makeLeader(first)
		c.propose("elected again")
	}
	c.converge("elected again")
}

// checkCommitsAfterFailedTransfers offers the leadership three times to a node whose disk hangs. After each
// refusal, a command must commit at the first try. It reports whether n led for one term throughout.
func (n *testNode) checkCommitsAfterFailedTransfers(hung *testNode) bool {
	t, term := n.cluster.t, n.node.Status().Term
	isSameTerm := func() bool {
		s := n.node.Status()
		return s.State == "leader" && s.Term == term
	}
	for i := range 3 {
		switch err := n.node.Transfer(t.Context(), hung.name); {
		case errors.Is(err, ErrNotLeader) && !isSameTerm():
			return false
		case !errors.Is(err, ErrRefused):
			t.Fatalf("transfer to a node whose disk hangs: %v, want a refusal", err)
		}
		_, err := n.node.Propose(t.Context(), []byte("after a failed transfer"))
		if !isSameTerm() {
			return false
		}
		if err != nil {
			t.Fatalf("the leader of term %d does not commit after failed transfer %d: %v", term, i+1, err)
		}
	}
	return true
}

// awaitStepDown waits until the node does not lead.
func (n *testNode) awaitStepDown() {
	n.cluster.t.Helper()
	eventually(n.cluster.t, n.name+" to step down", func() error {
		if n.node.isLeading() {
			return errors.New("it still leads")
		}
		return nil
	})
}

func TestTransferSkipsUnfitMembers(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.voters("n1", "n2", "n3")
	leader := c.leader()
	hung, away := c.followers(leader)[0], c.followers(leader)[1]
	hung.faults.Stall()
	away.kill()
	eventually(t, "the leader to miss "+away.name, func() error {
		if leader.node.isAlive(away.node.ID()) {
			return errors.New("it is alive")
		}
		return nil
	})
	term := leader.node.Status().Term
	for to, why := range map[string]string{hung.name: "disk", away.name: "does not answer", "": "disk"} {
		if err := leader.node.Transfer(t.Context(), to); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), why) {
			t.Errorf("to %q: %v", to, err)
		}
	}
	if s := leader.node.Status(); !s.Leads || s.Term != term {
		t.Errorf("%s in term %d, before in %d", s.State, s.Term, term)
	}
	away.start()
	hung.faults.Resume()
	c.propose("a")
	c.converge("a")
}

// Proposals wait during a leadership transfer. Each proposal gets exactly one answer, and that
// answer is correct.
func TestProposalsDuringTransfers(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.voters("n1", "n2", "n3")
	first := c.leader()
	f := startFlood(first)
	for range 4 {
		settled := f.acknowledged.Load()
		eventually(t, "commits under way", func() error {
			if f.acknowledged.Load() < settled+500 {
				return errors.New("too few")
			}
			return nil
		})
		must(t, first.node.Transfer(t.Context(), ""))
		c.makeLeader(first)
	}
	must(t, first.shutdown())
	f.callers.Wait()
	first.start()
	c.propose("after")
	c.converge("after")
	if unknown := f.verify(t, first.applied()); unknown > 0 {
		t.Errorf("the outcome of %d proposals is unknown", unknown)
	}
}
