//go:build linux

package clustersim

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/raftnode"
)

// Of the nodes that the capabilities name, two have been replaced but still run. Then the third hears
// no other node.
func TestStoryCapabilityNamesNoWorkingNode(t *testing.T) {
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
