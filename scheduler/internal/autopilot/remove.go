package autopilot

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/raftnode"
)

// RemoveWithStandby calls remove, for a removal without --force. If the removal would leave the
// cluster without a spare voter, it first promotes a standby that is ready.
func (p *Pilot) RemoveWithStandby(ctx context.Context, nameOrID string, remove func() error) error {
	p.changing.Lock() // otherwise autopilot could demote the standby again before the removal
	defer p.changing.Unlock()
	steps, err := p.describeCluster().planBeforeRemoval(nameOrID)
	if err != nil {
		return err
	}
	for _, s := range steps {
		if err := p.promoteMember(ctx, s); err != nil {
			return err
		}
	}
	return remove()
}

// planBeforeRemoval returns the promotion that keeps a spare voter when a member leaves, if that is needed and possible.
// No standby can stand in for the only node of a third zone, and the error says so.
func (c cluster) planBeforeRemoval(nameOrID string) ([]step, error) {
	leaving, err := c.findMember(nameOrID)
	if err != nil {
		return nil, err
	}
	after := c
	after.members = voters(c.members).without(leaving)
	left := after.currentVoters()
	leavesBareMajority := len(left) > 1 && left.count(member.isHealthy) == len(left)/2+1
	losesSpareVoter := leaving.Voter && leaving.isHealthy() && leavesBareMajority
	if !losesSpareVoter {
		return nil, nil
	}
	if c.spansEnoughZones() && !after.spansEnoughZones() {
		return nil, fmt.Errorf("%w: %s is the only node of zone %s that may vote, and without it the loss of one zone could stop the cluster: "+
			"add a node in a third zone first, or use --force", raftnode.ErrRefused, leaving.Name, leaving.zone)
	}
	chosen := after.chooseVoters()
	i := slices.IndexFunc(chosen, func(m member) bool { return !m.Voter && c.isStable(m) && c.isPrepared(m) })
	if i < 0 {
		return nil, after.explainWaitingStandby()
	}
	return []step{{action: promote, member: chosen[i].Peer}}, nil
}

// readyDelay is how long after stableAfter a new standby may take to report that it is ready.
const readyDelay = 2 * observeInterval

// explainWaitingStandby returns a refusal if a standby would get a vote once it has worked for
// stableAfter, and otherwise nil.
func (c cluster) explainWaitingStandby() error {
	later := c
	later.members = slices.Clone(c.members)
	waits := map[raftnode.NodeID]time.Duration{}
	for i, m := range later.members {
		if !m.Voter && m.isHealthy() && m.lasted < c.stableAfter+readyDelay {
			waits[m.ID] = max(0, c.stableAfter-m.lasted)
			later.members[i].lasted = c.stableAfter
			later.members[i].ready = true // a node that has just started is not ready before then
		}
	}
	for _, m := range later.chooseVoters() {
		if wait, isWaiting := waits[m.ID]; isWaiting && later.isPrepared(m) {
			return fmt.Errorf("%w: the standby %s can take over the vote in %v, once it has worked for stable-after: try again then",
				raftnode.ErrRefused, m.Name, wait.Truncate(time.Second)+time.Second)
		}
	}
	return nil
}
