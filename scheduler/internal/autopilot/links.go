package autopilot

import (
	"context"
	"slices"
	"sync"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

// WatchLinks probes the other members until ctx ends. Raft uses only the links to and from the
// leader, but the next leader will need the links between followers. So every node with a zone runs
// WatchLinks, and reports the result in its status.
func (p *Pilot) WatchLinks(ctx context.Context) error {
	for {
		unreachable := p.findUnreachable(ctx)
		p.mu.Lock()
		p.unreachable = unreachable
		p.mu.Unlock()
		pause := statusInterval
		if len(unreachable) > 0 {
			pause = observeInterval
		}
		if retry.Sleep(ctx, pause) != nil {
			return nil
		}
	}
}

func (p *Pilot) findUnreachable(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, timelimit.SlowStatus.At(p.Store.RoundTrip()))
	defer cancel()
	members := p.node.Members()
	ids := make([]string, len(members))
	var asking sync.WaitGroup
	for i, m := range members {
		asking.Go(func() {
			if _, err := p.Status(ctx, m.Peer, &pb.StatusRequest{}); err != nil {
				ids[i] = string(m.ID)
			}
		})
	}
	asking.Wait()
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" })
}

// Unreachable returns the ids of the members that did not answer WatchLinks last time.
func (p *Pilot) Unreachable() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.unreachable
}

// isLinkedTo reports whether neither of two members says that it cannot reach the other.
func (m member) isLinkedTo(other member) bool {
	return !slices.Contains(m.unreachable, string(other.ID)) && !slices.Contains(other.unreachable, string(m.ID))
}

// canElect reports whether the voters for which isUp holds could make a member their leader.
func (v voters) canElect(m member, isUp func(member) bool) bool {
	return isUp(m) && v.hasMajority(func(o member) bool { return isUp(o) && m.isLinkedTo(o) })
}
