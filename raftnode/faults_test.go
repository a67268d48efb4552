package raftnode

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// keepProposing proposes commands until stop is called, because only a write notices a disk that hangs.
func (c *testCluster) keepProposing() (stop func() (acknowledged []string)) {
	quit := make(chan struct{})
	var acknowledged []string
	var work sync.WaitGroup
	work.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-quit:
				return
			case <-time.After(time.Millisecond):
			}
			for _, n := range c.nodes {
				if !n.node.Status().Leads {
					continue
				}
				command := fmt.Sprintf("w%d", i)
				answered := make(chan error, 1)
				n.node.ProposeAsync([]byte(command), func(_ any, err error) { answered <- err })
				if err := <-answered; err == nil {
					acknowledged = append(acknowledged, command)
				}
			}
		}
	})
	return func() []string {
		close(quit)
		work.Wait()
		return acknowledged
	}
}

// stallLeaderUntilItGivesUp returns a leader that stepped down because its disk hangs, and its term. If
// an election on a busy machine comes first, it tries again with the next leader.
func (c *testCluster) stallLeaderUntilItGivesUp() (old *testNode, term uint64) {
	for range 5 {
		old = c.leader()
		term = old.node.Status().Term
		old.faults.Stall()
		old.awaitStepDown()
		if !old.node.store.LastGiveUp().IsZero() {
			return old, term
		}
		old.faults.Resume()
	}
	c.t.Fatal("no leader stepped down because of its disk")
	return nil, 0
}

func TestLeaderWithAStalledDiskStepsDown(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		c := newTestCluster(t, 3, tune)
		c.startAll()
		stop := c.keepProposing()
		c.propose("before")
		old, term := c.stallLeaderUntilItGivesUp()
		if next := c.leader(old).node.Status().Term; next <= term {
			t.Errorf("the next leader has term %d, want one after %d", next, term)
		}
		c.propose("after")
		eventually(t, "the node to report its disk", func() error {
			if why := old.node.Status().Why; !strings.Contains(why, "log store") {
				return fmt.Errorf("the stalled node is ready, or says %q", why)
			}
			return nil
		})
		old.faults.Resume()
		c.converge(append(stop(), "before", "after")...)
		eventually(t, "the old leader's recovery", func() error {
			if s := old.node.Status(); !s.Ready {
				return errors.New(s.Why)
			}
			return nil
		})
	})
}

func TestDisksThatStallTogetherResumeAlone(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		c := newTestCluster(t, 3, tune)
		c.startAll()
		stop := c.keepProposing()
		c.propose("before")
		leader := c.leader()
		stalled := time.Now()
		for _, n := range c.nodes {
			n.faults.Stall()
		}
		for i := range maxEntriesInFlight { // fill the pipeline: a leader that only waits for followers would not write
			leader.node.ProposeAsync(fmt.Appendf(nil, "more%d", i), func(any, error) {})
		}
		eventually(t, "the notice", func() error {
			if why := leader.node.Status().Why; !strings.Contains(why, " store: ") {
				return fmt.Errorf("the leader says %q", why)
			}
			return nil
		})
		// The leader now repeatedly asks the other nodes whether they can write, to decide whether
		// to step down.
		asked, committed := readCounter(t, leader.node.metrics.unheard), len(leader.applied())
		eventually(t, "the others' silence, for 5 s in all", func() error {
			n, long := readCounter(t, leader.node.metrics.unheard)-asked, time.Since(stalled)
			if leader.node.isLeading() && (n < 3 || long < 5*time.Second) {
				return fmt.Errorf("asked %v times in vain for %v", n, long)
			}
			return nil
		})
		if now := len(leader.applied()); now != committed {
			t.Errorf("%d commands were committed without a disk", now-committed)
		}
		for _, n := range c.nodes {
			if !n.node.store.LastGiveUp().IsZero() {
				t.Errorf("%s stepped down though no other disk works", n.name)
			}
			n.faults.Resume()
		}
		c.propose("after")
		c.converge(append(stop(), "before", "after")...)
	})
}

func TestFollowerWithStoreErrorsCatchesUp(t *testing.T) {
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		c := newTestCluster(t, 3, tune)
		c.startAll()
		leader := c.leader()
		follower := c.followers(leader)[0]
		stop := c.keepProposing()
		follower.faults.Fail(failAtRandom(2.0 / 3))
		for i := range 30 {
			c.propose(fmt.Sprintf("during%d", i))
		}
		follower.faults.Fail(func() error { return syscall.ENOSPC })
		c.propose("while it is full")
		eventually(t, "the node to report its disk", func() error {
			if s := follower.node.Status(); s.Ready || !strings.Contains(s.Why, "no space") {
				return fmt.Errorf("%+v", s)
			}
			return nil
		})
		follower.faults.Fail(nil)
		c.converge(append(stop(), "during29", "while it is full")...)
	})
}

func TestLeaderWhoseStoreFailsStepsDown(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	old := c.leader()
	stop := c.keepProposing()
	old.faults.Fail(func() error { return syscall.EIO })
	c.leader(old)
	c.propose("after")
	old.faults.Fail(nil)
	c.converge(append(stop(), "after")...)
}

func TestLeaderThatGaveUpForItsDiskAsksForNoVotes(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	old := c.leader()
	other := c.followers(old)[0].node.self
	term := testenv.Receive(t, old.terms)
	old.faults.Fail(func() error { return syscall.ENOSPC })
	old.node.ProposeAsync([]byte("lost"), func(any, error) {})
	testenv.Receive(t, term.Done())
	old.faults.Fail(nil) // as on a full disk that still has room to store a vote
	ask := func() error {
		return old.node.wire.RequestPreVote(raft.ServerID(other.ID), identity.RaftAddress(other), &raft.RequestPreVoteRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
		}, &raft.RequestPreVoteResponse{})
	}
	if err := ask(); err == nil || !strings.Contains(err.Error(), "has just given way") {
		t.Errorf("it asked for a vote: %v", err)
	}
	eventually(t, "a request for a vote, later", ask)
}

// readCounter reads a counter.
func readCounter(t *testing.T, c prometheus.Collector) float64 {
	r := prometheus.NewRegistry()
	must(t, r.Register(c))
	families, err := r.Gather()
	must(t, err)
	return families[0].Metric[0].GetCounter().GetValue()
}
