package fleet

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/health"
	"github.com/weirbuild/weir/cli/internal/setup"
	"github.com/weirbuild/weir/proto/pb"
)

// errRunningCopy forbids restarting the original too: the other nodes refuse a copy only while they reach the original.
var errRunningCopy = errors.New("it runs a second copy of a node")

// copyProofTime is how long a machine and its member must disagree. An election makes them do so for a moment.
const copyProofTime = 3 * time.Second

// checkRunsMember refuses a machine that has only a copy of a node's files, as after a move or in a cloned virtual
// machine. Such a machine's service is down although the member answers, or not ready although the member is.
func checkRunsMember(ctx context.Context, e *cmdenv.Env, admin health.Cluster, remote remoteMachine, member *pb.Member) error {
	isActive, err := remote.IsServiceActive(setup.NodeService)
	if err != nil {
		return err
	}
	if !isActive {
		n, err := findAnsweringNode(ctx, e, admin, member)
		if n != nil {
			err = fmt.Errorf("%s does not run there, but node %s answers at %s: it has moved, or was started in another way", setup.NodeService.Unit, member.Name, n.Address)
		}
		return err
	}
	var deadline time.Time // from the first disagreement, since a node may become ready during one slow survey
	return cmdenv.PollUntil(ctx, machinePollInterval, func() (bool, error) {
		if isUnready, err := remote.IsNodeUnready(); err != nil || !isUnready {
			return true, err
		}
		n, err := findAnsweringNode(ctx, e, admin, member)
		if err != nil || !n.GetStatus().GetReady() {
			return true, err
		}
		if deadline.IsZero() {
			deadline = time.Now().Add(copyProofTime)
		}
		if time.Now().Before(deadline) {
			return false, nil
		}
		return true, fmt.Errorf("%w: the cluster's %s runs at %s, and both could vote. Run `systemctl disable --now %s` on the copy",
			errRunningCopy, member.Name, n.Address, setup.NodeService.Unit)
	})
}

// findAnsweringNode returns nil if the member does not answer.
func findAnsweringNode(ctx context.Context, e *cmdenv.Env, admin health.Cluster, member *pb.Member) (*pb.StatusOfNode, error) {
	all, err := health.StatusOfNodes(ctx, e, admin)
	for _, n := range all.GetNodes() {
		if n.Status != nil && n.Status.NodeId == member.NodeId {
			return n, nil
		}
	}
	return nil, err
}
