package raftnode

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// timings are the timeouts that all nodes should share. nil stands for unknown ones.
type timings transport.Timings

func (p Profile) sharedTimings() *timings {
	return &timings{p.Name, p.Heartbeat.Milliseconds(), p.Election.Milliseconds(), p.Lease.Milliseconds()}
}

func (t *timings) toProto() *pb.Timings {
	return &pb.Timings{Profile: t.Profile, HeartbeatMs: t.HeartbeatMS, ElectionMs: t.ElectionMS, LeaseMs: t.LeaseMS}
}

// timingsOf returns nil if the other node sent no timings.
func timingsOf(t *pb.Timings) *timings {
	if t == nil {
		return nil
	}
	return &timings{t.Profile, t.HeartbeatMs, t.ElectionMs, t.LeaseMs}
}

// differsFrom reports whether two nodes run different profiles. It compares only names, because a profile's
// values may change between releases. Unknown timings never differ.
func (t *timings) differsFrom(other *timings) bool {
	return t != nil && other != nil && t.Profile != other.Profile
}

func (t *timings) String() string {
	return fmt.Sprintf("%s (%d ms)", t.Profile, t.HeartbeatMS)
}

// profileMismatchHint is the advice given when profiles differ.
const profileMismatchHint = "start all nodes with the same --profile"

// profiles records the timings of the other nodes. Each node sends them whenever a connection
// is opened, and a restarted node opens new ones.
type profiles struct {
	own *timings
	log hclog.Logger

	mu   sync.Mutex
	seen map[NodeID]*timings
}

func newProfiles(own Profile, log hclog.Logger) *profiles {
	return &profiles{own: own.sharedTimings(), log: log, seen: map[NodeID]*timings{}}
}

// recordTimings records the timings that another node sent. It logs when they begin or cease to
// differ from this node's.
func (p *profiles) recordTimings(id NodeID, name string, says *timings) {
	p.mu.Lock()
	before := p.seen[id]
	p.seen[id] = says
	p.mu.Unlock()
	switch was, is := p.own.differsFrom(before), p.own.differsFrom(says); {
	case is && (!was || before.differsFrom(says)):
		p.log.Warn("another node runs a different profile: "+profileMismatchHint, "node", name, "profile", says, "own", p.own)
	case was && !is:
		p.log.Info("another node runs the same profile again", "node", name, "profile", says)
	}
}

// mismatchedMembers lists the members whose profile differs from this node's. The leader compares
// all members. A follower compares only the leader, because followers seldom connect to each other,
// so what they know of each other is often outdated.
func (p *profiles) mismatchedMembers(s Status) (found []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range s.Members {
		if says := p.seen[m.ID]; p.own.differsFrom(says) && (m.Leader || s.Leader.ID == s.Self.ID) {
			found = append(found, fmt.Sprintf("node %s runs profile %s", m.Name, says))
		}
	}
	slices.Sort(found)
	return found
}

// mismatchWarning names the members with different timings, or is empty.
func (p *profiles) mismatchWarning(s Status) string {
	odd := p.mismatchedMembers(s)
	if len(odd) == 0 {
		return ""
	}
	return fmt.Sprintf("%s, this node runs %s: %s", strings.Join(odd, ", "), p.own, profileMismatchHint)
}

// mayJoin refuses a new node whose timings differ from this leader's. A member may restart with
// different timings, so that an operator can change one node after the other.
func (n *Node) mayJoin(id NodeID, name string, says *timings) error {
	own := n.profiles.own
	if !own.differsFrom(says) || slices.ContainsFunc(n.Members(), func(m Member) bool { return m.ID == id }) {
		return nil
	}
	return fmt.Errorf("%w: the leader, node %s, runs profile %s, but node %s would join with %s: %s",
		ErrRefused, n.self.Name, own, name, says, profileMismatchHint)
}
