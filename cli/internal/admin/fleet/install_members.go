package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// learnMembers asks an existing cluster for its members, to find nodes that were added by hand. If
// the plan lacked those nodes, it could let its original nodes bootstrap a second cluster, or give
// a member's name to a new node.
func (in *installer) learnMembers(ctx context.Context) error {
	file := in.dir.adminFile()
	if !hasFile(file) { // The operator may keep the admin capability elsewhere. Use the workers' capability then.
		file = in.dir.workerFile()
	}
	c, err := capability.Load(file)
	if err != nil {
		return nil // a later step reports a file that cannot be read
	}
	in.pins = c.Pins()
	if c.Param(capability.ParamPending) != "" {
		return nil
	}
	cl, err := connectWith(in.Env, file, in.Wait)
	if err != nil {
		return err
	}
	defer cl.Close()
	var newest *pb.NodeStatus
	reports := cl.Survey(ctx)
	for _, r := range reports {
		if err := checkNodeRelease(r.Status); err != nil {
			return cmdenv.UsageError("%w\nNothing has been changed", err)
		}
		in.noteVersion(r.Status)
		if len(r.Status.GetMembers()) > 0 && r.Status.CommitIndex >= newest.GetCommitIndex() {
			newest = r.Status
		}
	}
	in.isClusterSilent = newest == nil
	if in.isClusterSilent {
		return nil
	}
	in.Connect = file // in.Connect is used to reach members whose addresses are not in the capability.
	if advice := describeLostMajority(ctx, in.Env, cl); advice != "" {
		in.hadNoMajority = true
		in.PrintStatus("warning: %s", advice)
	}
	in.members = newest.Members
	in.plan.SetMembers(newest.Members)
	if len(in.machines) > 0 { // At this point in.machines holds only nodes.
		in.learnZones(ctx, cl, reports)
		if !in.hadNoMajority {
			in.lastSettings = fetchLastSettings(ctx, cl)
		}
	}
	if len(in.Workers) > 0 {
		in.learnPools(ctx, cl)
	}
	return nil
}

// learnPools lists the cluster's pools and workers. A failure is only a warning, because this run
// may be meant to restore the cluster's lost majority.
func (in *installer) learnPools(ctx context.Context, cl *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, health.StopCheckTimeout)
	defer cancel()
	pools, err1 := cl.Admin().ListPools(ctx, &pb.ListPoolsRequest{})
	workers, err2 := cl.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{})
	if err := cmp.Or(err1, err2); err != nil {
		in.PrintStatus("warning: new workers get weir's usual settings, because the cluster does not list its workers: %s",
			ui.Clean(client.Message(err)))
	}
	in.listedPools = pools.GetPools()
	in.listedWorkers = workers.GetWorkers()
}

// recognizeMachine reads which roles the machine already has in the cluster. An existing worker
// keeps its name.
func (in *installer) recognizeMachine(m *sshMachine) (err error) {
	if m.identity, err = m.remote.ReadIdentity(in.pins); err != nil {
		return err
	}
	if m.workerName != "" {
		m.workerName = cmp.Or(m.identity.Worker, m.workerName)
	}
	// The machine checks this too, but cannot name itself in the advice.
	if m.workerName != "" && m.identity.Pool != "" && m.identity.Pool != in.Pool {
		return fmt.Errorf("it is already a worker of pool %s, and serves one pool: "+
			"to move it, first run `weir setup remove %s --delete-data`", m.identity.Pool, m.Text)
	}
	isMember := slices.ContainsFunc(in.members, func(member *pb.Member) bool { return member.Name == m.identity.Node })
	isAdded := m.node != nil && slices.Contains(in.added, *m.node)
	hasNodeData := m.identity.Node != "" && m.remote.HasNodeData
	wasRemoved := len(in.members) > 0 && !isMember
	if isAdded && hasNodeData && wasRemoved {
		return fmt.Errorf("it has the data of node %s, which was removed: "+
			"to add it again, first run `weir setup remove %s --delete-data`", m.identity.Node, m.Text)
	}
	return nil
}

// refuseSecondCluster returns an error if the cluster does not answer and none of the named nodes
// has data. The empty nodes could bootstrap a second cluster, while the first still runs on nodes
// that the plan does not know.
func (in *installer) refuseSecondCluster() error {
	mayHaveData := func(m *sshMachine) bool { return m.node != nil && (m.remote == nil || m.remote.HasNodeData) }
	hasNodes := slices.ContainsFunc(in.machines, func(m *sshMachine) bool { return m.node != nil })
	if !in.isClusterSilent || !hasNodes || slices.ContainsFunc(in.machines, mayHaveData) {
		return nil
	}
	return fmt.Errorf("no node of the cluster of %s answers, and the named nodes have no data, so they could begin a second cluster: "+
		"start another node, or name a running one with `weir cap refresh %s --node HOST:PORT`. "+
		"If all data is lost, name all nodes and give a snapshot with --restore, or name a new directory with --dir", in.dir, in.dir.adminFile())
}
