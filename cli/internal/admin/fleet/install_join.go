package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/admin/sshshell"
)

// rememberLogins records in the plan the ssh destination of each machine on the command line.
func (in *installer) rememberLogins() {
	if in.plan.Logins == nil {
		in.plan.Logins = map[string]string{}
	}
	for _, m := range in.machines {
		if m.node != nil {
			in.plan.Logins[m.node.Name] = m.Text
		}
		if m.workerName != "" {
			in.plan.AddWorker(setup.PlannedWorker{Name: m.workerName, Pool: in.Pool, Login: m.Text})
		}
	}
}

// updateOtherNodes gives the addresses of the new nodes to the existing nodes that are not on the
// command line, so that they can rejoin the cluster if they lose their data. It runs before the
// plan is saved, so that a rerun after a failure does it again.
//
// A failure is usually only a warning, because the node may be gone and the new node may be its
// replacement. If it is the cluster's only node, the failure is an error: that node must still
// exist, and after losing its data it would bootstrap a second cluster on its own.
func (in *installer) updateOtherNodes(ctx context.Context) error {
	if len(in.added) == 0 {
		return nil
	}
	nodes := in.plan.AllNodes()
	for _, n := range nodes {
		if slices.ContainsFunc(in.machines, func(m *sshMachine) bool { return m.node != nil && *m.node == n }) {
			continue
		}
		m := &sshMachine{Destination: sshshell.Destination{Text: in.SSHUser.replaceIn(cmp.Or(in.plan.Logins[n.Name], n.Host))}, node: &n}
		in.PrintStatus("telling node %s of the new nodes", n.Name)
		err := in.runOnMachines([]*sshMachine{m}, func(m *sshMachine) (string, error) { return in.updateJoin(ctx, m) })
		switch {
		case err == nil:
		case len(in.plan.Addresses())-len(in.added) == 1:
			return fmt.Errorf("%w\nNo node has been added. Fix this and run the command again; "+
				"if ssh knows %s by another name, give that as a node too", err, n.Name)
		default:
			in.PrintStatus("warning: %v\n  Unless node %s is gone for good, name it in `weir setup ssh` before you replace any node", err, n.Name)
		}
	}
	return nil
}

func (in *installer) updateJoin(ctx context.Context, m *sshMachine) (output string, err error) {
	f, err := in.dir.assembleNodeFile(in.plan, *m.node)
	if err != nil {
		return "", err
	}
	if err := in.logInTo(ctx, m); err != nil {
		return "", err
	}
	defer m.remote.Close()
	identity, err := m.remote.ReadIdentity(in.pins)
	if err != nil {
		return "", err
	}
	// Keep the node's current zone. Release 0.6.0 would treat a configuration with a different zone
	// as edited by the operator.
	f.SetZone(identity.Zone)
	output, err = m.remote.UpdateJoin(&f)
	return keepNotices(output), err
}
