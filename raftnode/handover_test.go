package raftnode

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// leads waits until a node leads, whoever does now.
func (c *testCluster) leads(n *testNode) {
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

// A follower's disk hangs with an entry. Whatever is tried with it then, the leader goes
// on, in this term and when it is elected again.
func TestFailedTransferStopsNoCommits(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.voters("n1", "n2", "n3")
	first := c.leader()
	prompt := 0
	for range 3 {
		hung := c.followers(first)[0]
		hung.faults.Stall()
		c.propose("an entry with which its disk hangs")
		prompt += first.commitsAfterFailedTransfers(hung)
		c.net.cut(first.addr)
		eventually(t, "the leader to notice that it is cut off", func() error {
			if first.node.isLeading() {
				return errors.New("it leads")
			}
			return nil
		})
		hung.faults.Resume()
		c.net.heal(first.addr)
		c.leads(first)
		c.propose("elected again")
	}
	c.converge("elected again")
	if prompt == 0 {
		t.Error("the leader never committed right after a failed transfer")
	}
}

// commitsAfterFailedTransfers offers the leadership three times to a node whose disk hangs, and
// counts the prompt commits that follow. A busy machine may delay one, or end the term.
func (n *testNode) commitsAfterFailedTransfers(hung *testNode) (prompt int) {
	t, term := n.cluster.t, n.node.Status().Term
	var failed []error
	for range 3 {
		if err := n.node.Transfer(t.Context(), hung.name); errors.Is(err, ErrNotLeader) {
			break
		} else if !errors.Is(err, ErrRefused) {
			t.Fatalf("the leadership went to a node whose disk hangs: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), n.node.config.Profile.RPC/2)
		_, err := n.node.Propose(ctx, []byte("after a failed transfer"))
		cancel()
		if err == nil {
			prompt++
		} else if s := n.node.Status(); s.State == "leader" && s.Term == term {
			failed = append(failed, err)
		}
	}
	if len(failed) > 1 {
		t.Errorf("the leader does not commit after a failed transfer: %v", failed)
	}
	return prompt
}

func TestTransferSkipsUnfitMembers(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, steady)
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

// Proposals wait while the leadership is handed over. Each is answered once, and truly.
func TestProposalsDuringTransfers(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, steady)
	c.startAll()
	c.voters("n1", "n2", "n3")
	first := c.leader()
	f := startFlood(first)
	for range 4 {
		settled := f.settled.Load()
		eventually(t, "commits under way", func() error {
			if f.settled.Load() < settled+500 {
				return errors.New("too few")
			}
			return nil
		})
		must(t, first.node.Transfer(t.Context(), ""))
		c.leads(first)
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
