package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// startPollInterval is how often the node that has made a cluster asks whether the others run Raft.
const startPollInterval = 50 * time.Millisecond

// hastenFirstElection spares a node the wait for a leader that cannot exist, because the node is the
// only voter or has just made the cluster.
func (n *Node) hastenFirstElection(ctx context.Context, r *raft.Raft) {
	others := n.otherVoters()
	isNewCluster := !n.hasState && r.LastIndex() == 1
	if len(others) > 0 && !isNewCluster {
		return
	}
	if !hasVote(r, n.self.ID) || identity.PrecedesRecovery(n.currentClusterID(), r.LastIndex()) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, n.config.Profile.Heartbeat) // then Raft's own timer is as good
	defer cancel()
	for _, voter := range others {
		if n.callAny(ctx, voter.Address, awaitRunningRaft) != nil {
			return
		}
	}
	n.expireHeartbeatTimer(r)
}

func awaitRunningRaft(ctx context.Context, c pb.MembershipClient) error {
	for {
		s, err := c.Status(ctx, &pb.StatusRequest{})
		if err != nil || s.State != statename.NodeWaiting {
			return err
		}
		if err := retry.Sleep(ctx, startPollInterval); err != nil {
			return err
		}
	}
}

// expireHeartbeatTimer makes a follower check now when it last heard a leader. Raft does that whenever
// its heartbeat timeout gets shorter. A node that has heard none begins an ordinary election.
func (n *Node) expireHeartbeatTimer(r *raft.Raft) {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	usual := r.ReloadableConfig()
	longer := usual
	longer.HeartbeatTimeout++
	longer.ElectionTimeout++
	if err := errors.Join(r.ReloadConfig(longer), r.ReloadConfig(usual)); err != nil {
		n.log.Error("cannot start the first election early", "error", err)
	}
}
