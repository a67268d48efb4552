package raftnode

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/testenv"
)

// A node misses that n4 has replaced another voter. Then the leader dies, and only n4 has the whole log.
func TestNodeVotesForACandidateWhosePromotionItMissed(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, unjoined)
	c.startAll()
	c.voters("n1", "n2", "n3")
	leader := c.leader()
	away, replaced := c.followers(leader)[0], c.followers(leader)[1]
	standby := c.byHand("n4", false)
	c.converge()
	must(t, away.shutdown())
	eventually(t, "the promotion", func() error { return leader.node.Promote(t.Context(), standby.node.ID()) })
	eventually(t, "the removal", func() error { return leader.node.Remove(t.Context(), replaced.name, true) })
	must(t, replaced.shutdown())
	c.propose("before")
	leader.kill()

	away.start()
	c.propose("after")
	c.converge("before", "after")
}

// A member is promoted while the leader cannot reach it. After the leader dies, the member votes,
// although it never heard of its promotion.
func TestAbsentMemberVotesOnceTheLeaderIsDead(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, unjoined)
	c.startAll()
	c.voters("n1", "n2", "n3")
	leader := c.leader()
	absent := c.byHand("n4", false)
	c.converge()
	must(t, absent.shutdown())
	eventually(t, "the promotion", func() error { return leader.node.PromoteAbsent(t.Context(), absent.node.ID()) })
	c.propose("before")
	leader.kill()

	absent.start()
	c.propose("after")
	c.converge("before", "after")
}

// A node that has given up on the leader still gets the start of that leader's snapshot. The only
// other living node needs its vote.
func TestCandidateVotesAfterASnapshotOfTheDeadLeader(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.voters("n1", "n2", "n3")
	leader := c.leader()
	behind := c.followers(leader)[0]
	c.net.cut(behind.addr)
	c.propose("before")
	leader.kill()
	r := behind.node.raft.Load()
	eventually(t, "a candidate", func() error {
		if r.State() != raft.Candidate {
			return errors.New("it still follows")
		}
		return nil
	})
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.node.ID()), Addr: []byte(leader.node.wire.LocalAddr())}
	snapshot := &raft.InstallSnapshotRequest{
		RPCHeader: header, SnapshotVersion: raft.SnapshotVersionMax, Term: r.CurrentTerm(), LastLogIndex: 100, Size: 100,
		Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: configuredServers(r)}),
	}
	answer := make(chan raft.RPCResponse, 1)
	behind.node.wire.Calls <- raft.RPC{Command: snapshot, Reader: strings.NewReader("cut off"), RespChan: answer}
	testenv.Receive(t, answer)

	c.net.heal(behind.addr)
	c.propose("after")
	c.converge("before", "after")
}

func TestPromoteAbsentKeepsTheQuorum(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 1, unjoined)
	c.startAll()
	leader := c.leader()
	must(t, leader.node.AddNonvoter(t.Context(), Peer{ID: "0123456789abcdef0123456789abcdef", Name: "n4", Address: c.add("n4").addr}))
	if err := leader.node.PromoteAbsent(t.Context(), "0123456789abcdef0123456789abcdef"); !errors.Is(err, ErrRefused) {
		t.Errorf("one of two voters would answer, and the promotion returned %v", err)
	}
}

func TestDemotedNodeIsHeldBackBeforeRaftPublishesTheChange(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	leader := c.leader()
	followers := c.followers(leader)
	for _, n := range followers {
		c.net.cut(n.addr)
	}
	r := leader.node.raft.Load()
	r.Barrier(time.Minute) // this entry stands for the change
	testenv.WaitUntil(t, "an uncommitted entry", func() bool { return r.LastIndex() > r.CommitIndex() })
	demoted, voter := followers[0].node.ID(), followers[1].node.ID()
	leader.node.lastChange.Store(&configChange{index: r.LastIndex(), term: r.CurrentTerm(), servers: []raft.Server{
		{ID: raft.ServerID(demoted), Suffrage: raft.Nonvoter}, {ID: raft.ServerID(voter), Suffrage: raft.Voter},
	}})
	if !leader.node.isHeldBack(demoted) || leader.node.isHeldBack(voter) {
		t.Error("exactly the demoted node must be held back")
	}
}
