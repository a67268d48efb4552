package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// learnMembers asks a finished cluster for the nodes that were added by hand. Without them, the plan would let
// its first nodes begin a second cluster, or give a member's name to a new node.
func (s *sshSetup) learnMembers(ctx context.Context) error {
	file := s.dir.adminFile()
	if !hasFile(file) { // the operator may keep it elsewhere
		file = s.dir.workerFile()
	}
	if c, err := capability.Load(file); err != nil || c.Param(capability.ParamPending) != "" || len(s.machines) == 0 {
		return nil // a later step reports a file that cannot be read
	}
	cl, err := setupFinisher{env: s.env, wait: s.wait}.connectWith(file)
	if err != nil {
		return err
	}
	defer cl.Close()
	var newest *pb.NodeStatus
	for _, r := range cl.Survey(ctx) {
		if len(r.Status.GetMembers()) > 0 && r.Status.CommitIndex >= newest.GetCommitIndex() {
			newest = r.Status
		}
	}
	if s.isClusterSilent = newest == nil; newest != nil {
		s.plan.SetMembers(newest.Members)
	}
	return nil
}

// refuseSecondCluster refuses to start only empty nodes while their cluster does not answer. It may be running on
// nodes that the plan does not know.
func (s *sshSetup) refuseSecondCluster() error {
	mayHaveData := func(m *sshMachine) bool { return m.node != nil && (m.remote == nil || m.remote.HasNodeData) }
	if !s.isClusterSilent || slices.ContainsFunc(s.machines, mayHaveData) {
		return nil
	}
	return fmt.Errorf("no node of the cluster of %s answers, and the named nodes have no data, so they could begin a second cluster: "+
		"start another node, or name a running one with `weir cap refresh %s --node HOST:PORT`. "+
		"If all data is lost, use `weir setup apply` and restore a snapshot, or name a new directory with --dir", s.dir, s.dir.adminFile())
}
