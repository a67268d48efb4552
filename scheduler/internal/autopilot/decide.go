package autopilot

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/raftnode"
)

// unfit is the health of a member that keeps up with the Raft log, but reports a failing disk or
// does not answer status calls.
const unfit raftnode.Health = statename.MemberUnfit

// member is the leader's view of a member.
type member struct {
	raftnode.Member
	zone             string
	standby, demoted bool
	ready            bool          // the member reports that it is ready to serve
	unreachable      []string      // ids of the members that this member reports as unreachable
	lasted           time.Duration // how long its health has been unchanged
}

func (m member) isHealthy() bool { return m.Health == raftnode.Healthy }

// isCandidate reports whether autopilot decides if the member votes.
func (m member) isCandidate() bool { return m.zone != "" && !m.demoted }

// cluster holds all inputs of a decision.
type cluster struct {
	members []member
	led     time.Duration // how long this leader has led
	// hasJustShrunk is true for stableAfter after a member was removed.
	hasJustShrunk bool

	stableAfter     time.Duration
	removeDeadAfter time.Duration // how long a member must be silent to be removed; 0: never
	minVoters       int
	leaderZones     []string
}

type action string

const (
	promote  action = "promote"
	demote   action = "demote"
	remove   action = "remove"
	transfer action = "transfer leadership"
)

// step is one change of the members or the leader.
type step struct {
	action   action
	member   raftnode.Peer
	why      string
	isAbsent bool // a promotion of a member that does not keep up with the leader
}

// planSteps returns what to change now. The steps belong together, and are taken without a pause.
func (c cluster) planSteps() []step {
	for _, plan := range []func() []step{c.planMoves, c.planRemoval, c.planHandover} {
		if steps := plan(); len(steps) > 0 {
			return steps
		}
	}
	return nil
}

func (c cluster) leader() member {
	i := slices.IndexFunc(c.members, func(m member) bool { return m.Leader })
	if i < 0 {
		return member{}
	}
	return c.members[i]
}

func (c cluster) isStable(m member) bool {
	return m.isHealthy() && m.lasted >= c.stableAfter
}

// isWorking reports whether a member counts as healthy. The answer changes only after stableAfter, so
// that a restart or a short outage moves no vote.
func (c cluster) isWorking(m member) bool {
	if m.Voter {
		return m.isHealthy() || m.lasted < c.stableAfter
	}
	return c.isStable(m)
}

// planRemoval returns the step that removes a member which has been silent for removeDeadAfter. It
// removes nobody while several members are silent, since a network fault is then more likely. It
// also keeps a member that the cluster needs in order to survive the loss of a zone.
func (c cluster) planRemoval() []step {
	silent := filter(c.members, func(m member) bool { return m.Health == raftnode.Silent })
	if c.removeDeadAfter == 0 || len(silent) != 1 {
		return nil
	}
	m := silent[0]
	if m.lasted < c.removeDeadAfter || c.currentVoters().count(c.isStable) < c.minVoters {
		return nil
	}
	after := c
	after.members = voters(c.members).without(m)
	if c.spansEnoughZones() && (!after.spansEnoughZones() || !after.currentVoters().isBalanced()) {
		return nil
	}
	return []step{{action: remove, member: m.Peer, why: fmt.Sprintf("it has been silent for %v", m.lasted.Round(time.Second))}}
}
