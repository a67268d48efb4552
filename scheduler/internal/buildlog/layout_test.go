package buildlog

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/zones"
)

// layoutOfSites returns node a1's layout of five nodes. Each node's zone is the first letter of its
// id.
func layoutOfSites(voters, silent string) layout {
	l := layout{self: "a1", zones: zones.Map{"a1": "a"}, quorum: len(strings.Fields(voters))/2 + 1}
	for id := range strings.FieldsSeq("a2 b1 b2 c1") {
		m := raftnode.Member{Peer: raftnode.Peer{ID: raftnode.NodeID(id)}, Voter: strings.Contains(voters, id)}
		if strings.Contains(silent, id) {
			m.Health = raftnode.Silent
		}
		l.others, l.zones[m.ID] = append(l.others, m), id[:1]
	}
	return l
}

func TestReplicaTargetsFollowZones(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ voters, silent, failed, want string }{
		{"a1 b1 c1", "", "", "[b1 c1]"},
		{"a1 a2 b1 b2 c1", "", "", "[a2 b1]"},
		{"a1 a2 b1 b2 c1", "a2", "", "[b1 c1]"},
		{"a1 a2 b1 b2 c1", "b1 b2", "", "[a2 c1]"},
		{"a1 a2 b1 b2 c1", "", "b1 b2", "[a2 c1]"},
		{"a1 a2 b1", "b1 b2", "", "[a2 b1 c1]"},
		{"a1 a2 b1", "b1 b2 c1", "", "[a2 b1]"},
	} {
		failedAt := map[raftnode.NodeID]time.Time{}
		for id := range strings.FieldsSeq(c.failed) {
			failedAt[raftnode.NodeID(id)] = time.Unix(1, 0)
		}
		if got := fmt.Sprint(layoutOfSites(c.voters, c.silent).chooseReplicaTargets(nil, failedAt)); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestOneZoneCompletesALogOnlyIfTheOthersAreAway(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		silent, holders string
		want            bool
	}{
		{"", "a2", false},
		{"", "b1", true},
		{"b1 b2", "a2", false},
		{"b1 b2", "c1", false},
		{"b1 b2", "a2 c1", true},
		{"b1 b2 c1", "a2", true},
	} {
		tm := &term{failedAt: map[raftnode.NodeID]time.Time{}}
		tm.updatePeers(layoutOfSites("a1 a2 b1", c.silent))
		f := &flow{stage: durable, final: &endMarker{at: time.Now()}}
		for _, r := range tm.peers {
			held := replica{to: r}
			held.recordSeal(strings.Contains(c.holders, string(r.id)))
			f.copies = append(f.copies, held)
		}
		if got := len(tm.appendIfReplicated(f, nil)) == 1; got != c.want {
			t.Errorf("%+v: complete: %v", c, got)
		}
	}
}
