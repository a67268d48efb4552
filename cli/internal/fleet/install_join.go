package fleet

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/cli/internal/setup"
	"github.com/weirbuild/weir/cli/internal/sshshell"
)

// rememberLogins notes in the plan how ssh has reached the named machines.
func (s *installer) rememberLogins() {
	if s.plan.Logins == nil {
		s.plan.Logins = map[string]string{}
	}
	for _, m := range s.machines {
		if m.node != nil {
			s.plan.Logins[m.node.Name] = m.Text
		}
		if m.workerName != "" {
			s.plan.AddWorker(setup.PlannedWorker{Name: m.workerName, Pool: s.Pool, Login: m.Text})
		}
	}
}

// updateOtherNodes tells the nodes that the command line does not name of those that are being added, so that
// they rejoin after losing their data. It comes before the plan is saved, so that a repeat does it again.
//
// A node may be gone, and the new one there to replace it. But a cluster's only node is not, and it would
// make a second cluster all by itself.
func (s *installer) updateOtherNodes(ctx context.Context) error {
	if len(s.added) == 0 {
		return nil
	}
	nodes := s.plan.AllNodes()
	for _, n := range nodes {
		if slices.ContainsFunc(s.machines, func(m *sshMachine) bool { return m.node != nil && *m.node == n }) {
			continue
		}
		m := &sshMachine{Destination: sshshell.Destination{Text: s.SSHUser.replaceIn(cmp.Or(s.plan.Logins[n.Name], n.Host))}, node: &n}
		s.PrintStatus("telling node %s of the new nodes", n.Name)
		err := s.runOnMachines([]*sshMachine{m}, func(m *sshMachine) (string, error) { return s.updateJoin(ctx, m) })
		switch {
		case err == nil:
		case len(s.plan.Addresses())-len(s.added) == 1:
			return fmt.Errorf("%w\nNo node has been added. Fix this and run the command again; if ssh knows %s by another name, give that as a node too", err, n.Name)
		default:
			s.PrintStatus("warning: %v\n  Unless node %s is gone for good, name it in `weir setup ssh` before you replace any node", err, n.Name)
		}
	}
	return nil
}

func (s *installer) updateJoin(ctx context.Context, m *sshMachine) (said string, err error) {
	f, err := s.dir.assembleNodeFile(s.plan, *m.node)
	if err != nil {
		return "", err
	}
	if err := s.logInTo(ctx, m); err != nil {
		return "", err
	}
	defer m.remote.Close()
	identity, err := m.remote.ReadIdentity(s.pins)
	if err != nil {
		return "", err
	}
	f.SetZone(identity.Zone) // release 0.6.0 would take a configuration with another zone for an edited one
	said, err = m.remote.UpdateJoin(&f)
	return keepNotices(said), err
}
