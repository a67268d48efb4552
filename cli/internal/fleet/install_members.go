package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/cli/internal/health"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// learnMembers asks a finished cluster for the nodes that were added by hand. Without them, the plan would let
// its first nodes begin a second cluster, or give a member's name to a new node.
func (s *installer) learnMembers(ctx context.Context) error {
	file := s.dir.adminFile()
	if !hasFile(file) { // the operator may keep it elsewhere
		file = s.dir.workerFile()
	}
	c, err := capability.Load(file)
	if err != nil {
		return nil // a later step reports a file that cannot be read
	}
	s.pins = c.Pins()
	if c.Param(capability.ParamPending) != "" {
		return nil
	}
	cl, err := connectWith(s.Env, file, s.Wait)
	if err != nil {
		return err
	}
	defer cl.Close()
	var newest *pb.NodeStatus
	reports := cl.Survey(ctx)
	for _, r := range reports {
		s.noteVersion(r.Status)
		if len(r.Status.GetMembers()) > 0 && r.Status.CommitIndex >= newest.GetCommitIndex() {
			newest = r.Status
		}
	}
	s.isClusterSilent = newest == nil
	if s.isClusterSilent {
		return nil
	}
	s.Connect = file // for the members that the capability lacks
	if advice := describeLostMajority(ctx, s.Env, cl); advice != "" {
		s.hadNoMajority = true
		s.PrintStatus("warning: %s", advice)
	}
	s.members = newest.Members
	s.plan.SetMembers(newest.Members)
	if len(s.machines) > 0 { // only nodes so far
		s.learnZones(ctx, cl, reports)
	}
	if len(s.Workers) > 0 {
		s.learnPools(ctx, cl)
	}
	return nil
}

// learnPools lists the pools and their workers if it can. The command may be there to give the cluster its majority back.
func (s *installer) learnPools(ctx context.Context, cl *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, health.StopCheckTimeout)
	defer cancel()
	pools, err1 := cl.Admin().ListPools(ctx, &pb.ListPoolsRequest{})
	workers, err2 := cl.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{})
	if err := cmp.Or(err1, err2); err != nil {
		s.PrintStatus("warning: new workers get weir's usual settings, because the cluster does not list its workers: %s", ui.Clean(client.Message(err)))
	}
	s.listedPools, s.listedWorkers = pools.GetPools(), workers.GetWorkers()
}

// recognizeMachine notes what a machine is in the cluster already. A worker keeps the name that it has.
func (s *installer) recognizeMachine(m *sshMachine) (err error) {
	if m.identity, err = m.remote.ReadIdentity(s.pins); err != nil {
		return err
	}
	if m.workerName != "" {
		m.workerName = cmp.Or(m.identity.Worker, m.workerName)
	}
	if m.workerName != "" && m.identity.Pool != "" && m.identity.Pool != s.Pool { // a weir of 0.4.0 there would not know the command
		return fmt.Errorf("it is already a worker of pool %s, and serves one pool: to move it, first run `weir setup remove %s --delete-data`", m.identity.Pool, m.Text)
	}
	isMember := slices.ContainsFunc(s.members, func(member *pb.Member) bool { return member.Name == m.identity.Node })
	if m.node != nil && slices.Contains(s.added, *m.node) && m.identity.Node != "" && m.remote.HasNodeData && len(s.members) > 0 && !isMember {
		return fmt.Errorf("it has the data of node %s, which was removed: to add it again, first run `weir setup remove %s --delete-data`", m.identity.Node, m.Text)
	}
	return nil
}

// refuseSecondCluster refuses to start only empty nodes while their cluster does not answer. It may be running on
// nodes that the plan does not know.
func (s *installer) refuseSecondCluster() error {
	mayHaveData := func(m *sshMachine) bool { return m.node != nil && (m.remote == nil || m.remote.HasNodeData) }
	hasNodes := slices.ContainsFunc(s.machines, func(m *sshMachine) bool { return m.node != nil })
	if !s.isClusterSilent || !hasNodes || slices.ContainsFunc(s.machines, mayHaveData) {
		return nil
	}
	return fmt.Errorf("no node of the cluster of %s answers, and the named nodes have no data, so they could begin a second cluster: "+
		"start another node, or name a running one with `weir cap refresh %s --node HOST:PORT`. "+
		"If all data is lost, name all nodes and give a snapshot with --restore, or name a new directory with --dir", s.dir, s.dir.adminFile())
}
