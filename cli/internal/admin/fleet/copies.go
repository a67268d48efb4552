package fleet

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/pb"
)

// errRunningCopy means that a machine runs a duplicate of a node. The original node must not be
// restarted either, because the other nodes reject the duplicate only while they can reach the
// original.
var errRunningCopy = errors.New("it runs a second copy of a node")

// copyProofTime is how long a machine must report "not ready", while the member of the same name is
// ready, before the machine counts as a duplicate. During an election the two reports can differ
// for a moment.
const copyProofTime = 3 * time.Second

// checkRunsMember returns an error if the machine holds only a copy of the member's files, as after
// the node was moved or its virtual machine was cloned. The signs are that the machine's service is
// down although the member answers, or is not ready although the member is ready.
func checkRunsMember(ctx context.Context, e *cmdenv.Env, admin health.Cluster, remote remoteMachine, member *pb.Member) error {
	isActive, err := remote.IsServiceActive(setup.NodeService)
	if err != nil {
		return err
	}
	if !isActive {
		n, err := findAnsweringNode(ctx, e, admin, member)
		if n != nil {
			err = fmt.Errorf("%s does not run there, but node %s answers at %s: it has moved, or was started in another way",
				setup.NodeService.Unit, member.Name, n.Address)
		}
		return err
	}
	// The deadline starts when the machine and the member first disagree, because a node may become
	// ready during one slow status query.
	var deadline time.Time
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

// findAnsweringNode returns the member's status, or nil if the member does not answer.
func findAnsweringNode(ctx context.Context, e *cmdenv.Env, admin health.Cluster, member *pb.Member) (*pb.StatusOfNode, error) {
	all, err := health.StatusOfNodes(ctx, e, admin)
	for _, n := range all.GetNodes() {
		if n.Status != nil && n.Status.NodeId == member.NodeId {
			return n, nil
		}
	}
	return nil, err
}
