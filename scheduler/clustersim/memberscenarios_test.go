//go:build linux

package clustersim

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/raftnode"
)

// Of the nodes that the capabilities name, two have been replaced but still run. Then the third hears
// no other node.
func TestScenarioCapabilityNamesNoWorkingNode(t *testing.T) {
	cluster := wholeCluster()
	cluster.profile = raftnode.WAN
	tell(t, cluster, func(s *stage) {
		leader, a, b := s.roles()
		s.isIdle = false
		for _, old := range []*machine{a, b} {
			s.addFourthVoter()
			apart := s.cutOff(old)
			s.sleep(10 * time.Second)
			s.mustOperate(remove, old)
			s.sleep(10 * time.Second)
			apart.end()
		}
		s.disturb("deafen "+leader.name, &filter{matches: between(s.hostsExcept(leader, false), []*host{leader.host}), drops: true})
		s.sleep(s.beats(2))
		s.requireService(leader, a, b)
	})
}

// A node loses its disk just before its promotion. With its vote, the only voter would have no majority again.
func TestScenarioPromotionOfNodeThatHasJustDied(t *testing.T) {
	tellInEveryRun(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		s.mustOperate(demote, a)
		s.mustOperate(demote, b)
		s.sleep(time.Second)
		lost := a.node().ID()
		s.begin("wipe", a)
		err := s.call("promote "+a.name, func(ctx context.Context) error { return leader.node().Promote(ctx, lost) })
		s.require(errors.Is(err, raftnode.ErrRefused), "the promotion was not refused")
		s.requireCommit()
	})
}

// The only voter's disk hangs while it stores a promotion. The entry will take effect, so the promoted
// node must keep its data.
func TestScenarioNoWipeWhilePromotionIsStored(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		s.mustOperate(demote, a)
		s.mustOperate(demote, b)
		s.sleep(time.Second)
		s.require(s.mayWipe(a), "a node without a vote may not be wiped")
		go func() { s.note("promote %s: %v", a.name, leader.node().Promote(context.Background(), a.node().ID())) }()
		s.awaitMessage(changesMembers, leader)
		s.begin("stall", leader)
		s.sleep(time.Second)
		s.require(!s.mayWipe(a), "%s may be wiped", a.name)
	})
}

// The only voter's disk hangs before a promotion, which has to wait. Meanwhile the node to be promoted loses its disk.
func TestScenarioPromotionOfNodeThatDiesWhileItWaits(t *testing.T) {
	tellInEveryRun(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		s.mustOperate(demote, a)
		s.mustOperate(demote, b)
		s.sleep(time.Second)
		lost := a.node().ID()
		err := s.holdUpChange(leader, func() { s.begin("wipe", a) }, func(ctx context.Context) error { return leader.node().Promote(ctx, lost) })
		s.require(errors.Is(err, raftnode.ErrRefused), "the promotion was not refused")
		s.requireCommit()
	})
}

// One follower is to lose its vote, and the other dies while that waits. The cluster now needs the vote.
func TestScenarioVoteIsNeededAfterItsRemovalHasWaited(t *testing.T) {
	for _, op := range []operation{demote, remove} {
		t.Run(string(op), func(t *testing.T) {
			tell(t, threeNodes(), func(s *stage) {
				leader, a, b := s.roles()
				const force = true
				err := s.holdUpChange(leader, func() { s.begin("kill", b) }, s.level.prepareOperation(op, a, force))
				s.require(errors.Is(err, raftnode.ErrRefused), "%s was not refused", op)
				s.requireCommit()
			})
		})
	}
}

// A change that has waited for the leader's disk is made if all nodes are still there.
func TestScenarioChangeIsMadeAfterItHasWaited(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, _ := s.roles()
		id := a.node().ID()
		s.mustOperate(demote, a)
		err := s.holdUpChange(leader, func() {}, func(ctx context.Context) error { return leader.node().Promote(ctx, id) })
		s.require(err == nil && leader.node().Status().Voters == 3, "%s has no vote", a.name)
	})
}

// The leader is storing a demotion when the other follower dies. The answer must not suggest that nothing has changed.
func TestScenarioLeaderIsLostWhileItStoresDemotion(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		stall := s.begin("stall", leader)
		s.after(storeDeadline/4, func() { s.begin("kill", b) })
		s.after(3*storeDeadline/4, stall.end)
		err := s.operate(demote, a)
		s.require(err != nil && strings.Contains(err.Error(), "may still take effect"), "the answer does not say that the outcome is unknown")
	})
}

// holdUpChange asks for a change of the members while the leader's disk hangs, and returns the answer.
// It calls meanwhile once all nodes have answered the leader. The disk recovers before its deadline.
func (s *stage) holdUpChange(leader *machine, meanwhile func(), change func(context.Context) error) error {
	stall := s.begin("stall", leader)
	s.propose(leader, 1)
	s.sleep(storeDeadline / 20)
	s.after(storeDeadline/4, meanwhile)
	s.after(3*storeDeadline/4, stall.end)
	return s.call("the change", change)
}
