//go:build linux

package clustersim

import (
	"context"
	"errors"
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
