package fleet

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/capfile"
	"github.com/weirbuild/weir/cli/internal/setup"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/backup"
)

// Each node runs a snapshot agent, and all of them share one capability. The directory has that exactly if set-up is
// in charge of the cluster's backups.

// backupFile is not backup.cap, which the manual has for an agent that the operator runs.
func (d clusterDir) backupFile() string { return d.joinPath("backup-agent.cap") }

const adviceOnBackups = `A new agent keeps a day of hourly snapshots in ` + setup.BackupDir + `. They
lack build logs, artifacts and the CA. To store them off the node, edit
/etc/weir/backup/agent.yaml there; see docs/operate/backup.md.

`

// isRecentBackup reports whether a node knows of a backup whose agent may still run.
func isRecentBackup(status *pb.NodeStatus) bool {
	return time.Since(time.UnixMilli(status.GetLastBackupMs())) < backup.AgentLifetime
}

func hasBackup(ctx context.Context, admin *client.Client) bool {
	return slices.ContainsFunc(admin.Survey(ctx), func(r client.NodeReport) bool { return isRecentBackup(r.Status) })
}

// couldHideBackups reports whether further agents could hide that the cluster's present backups have stopped. The nodes
// of release 0.5.0 and older count any snapshot.
func couldHideBackups(ctx context.Context, admin *client.Client) bool {
	return slices.ContainsFunc(admin.Survey(ctx), func(r client.NodeReport) bool {
		return isRecentBackup(r.Status) && r.Status.GetAgreedLevel() < offNodeBackupLevel
	})
}

// offNodeBackupLevel is the first feature level at which every node prefers backups that are stored off the nodes.
const offNodeBackupLevel = 15

// createBackupCapability makes the agents' capability, also in place of a revoked one. A recent backup does not prove
// that there is an agent: a restored cluster remembers that of the lost one.
func (f finisher) createBackupCapability(ctx context.Context, admin *client.Client) error {
	file := f.dir.backupFile()
	if hasFile(file) {
		err := f.refreshBackupCapability(ctx)
		if client.Reason(err) != reason.Unauthenticated {
			return err
		}
		f.PrintStatus("replacing %s, which was revoked; each node needs the new one", file)
		if err := os.Remove(file); err != nil {
			return err
		}
	} else if couldHideBackups(ctx, admin) {
		f.PrintWrapped("added no snapshot agent, since the cluster has had a backup within a week. To add them anyway, run "+
			"`weir cap create backup --file %s --connect %s`, and this command again", file, f.adminFile())
		return nil
	}
	err := capfile.Mint(f.Env, file, func(hash []byte) (*pb.NewCapability, error) {
		return admin.Admin().CreateCapability(ctx, &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_BACKUP, TokenSha256: hash, Note: "from weir setup"})
	})
	if client.Refused(err) { // as by nodes of an early release
		f.PrintWrapped("warning: the cluster gets no backups: %s", ui.Clean(client.Message(err)))
		return nil
	}
	return err
}

// refreshBackupCapability gives the file the admin's addresses and CAs, since it may have missed a rotation, and tries it.
func (f finisher) refreshBackupCapability(ctx context.Context) error {
	admin, err := capability.Load(f.adminFile())
	if err != nil {
		return err
	}
	return changeCapabilityFile(f.dir.backupFile(), func(c capability.Capability) (capability.Capability, error) {
		c, err := c.At(admin.Addrs(), admin.Pins())
		if err == nil {
			_, err = capfile.RefreshOptions{}.ListMembers(ctx, f.Env, c)
		}
		return c, err
	})
}

// adoptBackupCapability copies the capability of a node's agent to a directory that lacks it.
func (d clusterDir) adoptBackupCapability(node remoteMachine) error {
	if hasFile(d.backupFile()) {
		return nil
	}
	c, hasAgent, err := node.ReadBackupCapability()
	if err != nil || !hasAgent {
		return err
	}
	return c.Save(d.backupFile())
}

// startBackups installs the agent on the named nodes, and warns of each that does not work.
func (s *installer) startBackups(ctx context.Context, f finisher, admin *client.Client) error {
	nodes := slices.DeleteFunc(slices.Clone(s.machines), func(m *sshMachine) bool { return m.node == nil })
	if len(nodes) == 0 {
		return nil
	}
	newAgents, err := s.adoptAgents(nodes)
	if err != nil {
		return err
	}
	if err := f.createBackupCapability(ctx, admin); err != nil || !hasFile(s.dir.backupFile()) {
		return err
	}
	c, err := capability.Load(s.dir.backupFile())
	if err != nil {
		return err
	}
	pins, err := listClusterPins(ctx, admin)
	if err != nil {
		return err
	}
	if len(pins) == 0 { // the nodes of an early release do not tell
		pins = c.Pins()
	}
	c, err = c.At(s.plan.Addresses(), pins) // the operator's machine may know the nodes by other names
	if err != nil {
		return err
	}
	hadBackup := hasBackup(ctx, admin)
	for _, m := range nodes {
		err := s.runOnMachines([]*sshMachine{m}, func(m *sshMachine) (string, error) {
			return installBackupAgent(ctx, admin, m.remote.BackupAgent(), c)
		})
		if err != nil {
			return withRepeatAdvice(err)
		}
	}
	if hadBackup && len(newAgents) > 0 && s.restoration == nil {
		s.PrintWrapped("the snapshots of %s stay on the node. If the cluster's other backups go elsewhere, such as to S3, "+
			"copy agent.yaml and agent.env in /etc/weir/backup from such a node, and restart weir-backup", ui.AbbreviateNames(newAgents))
	}
	if len(newAgents) > 0 {
		fmt.Fprint(s.Stdout, adviceOnBackups)
	}
	return nil
}

// listClusterPins returns the CAs that the nodes trust. A directory may lack a new one, as the old directory does
// during weir setup reclaim.
func listClusterPins(ctx context.Context, admin *client.Client) (pins []mtls.Pin, err error) {
	list, err := admin.Members().ListMembers(ctx, &pb.ListMembersRequest{})
	if err != nil {
		return nil, err
	}
	for _, text := range list.CaPins {
		pin, err := mtls.ParsePin(text)
		if err != nil {
			return nil, fmt.Errorf("CA pin from the cluster: %w", err)
		}
		pins = append(pins, pin)
	}
	return pins, nil
}

// adoptAgents gives the directory the capability of the nodes' agents, and returns the names of the nodes that have none.
func (s *installer) adoptAgents(nodes []*sshMachine) (without []string, err error) {
	for _, m := range nodes {
		_, hasAgent, err := m.remote.ReadBackupCapability()
		if err == nil {
			err = s.dir.adoptBackupCapability(m.remote)
		}
		if err != nil {
			return nil, m.describeError(err)
		}
		if !hasAgent {
			without = append(without, m.node.Name)
		}
	}
	return without, nil
}

// adviseOnApplyingBackups is for a cluster that is set up without ssh.
func (f finisher) adviseOnApplyingBackups(ctx context.Context, admin *client.Client) {
	if hasFile(f.dir.backupFile()) && !hasBackup(ctx, admin) {
		fmt.Fprintf(f.Stdout, "\nThe cluster has no backups yet. For hourly snapshots, apply this on each node:\n  %s\n", f.dir.backupFile())
	}
}

// repinBackupAgent has the agent on a machine, if there is one, trust these CAs.
func (m *memberMachine) repinBackupAgent(pins []mtls.Pin) error {
	c, hasAgent, err := m.remote.ReadBackupCapability()
	if err != nil || !hasAgent {
		return err
	}
	c, err = c.At(c.Addrs(), pins)
	if err == nil {
		_, err = m.remote.InstallBackupAgent(c)
	}
	return err
}

// replaceBackupCapability gives the agents one that the thief does not have.
func (r *reclaimer) replaceBackupCapability(ctx context.Context) error {
	file := r.dir.backupFile()
	if err := r.removeUnlessMade(file); err != nil {
		return err
	}
	for _, n := range r.nodes {
		_, hasAgent, err := n.remote.ReadBackupCapability()
		if err != nil {
			return n.describeError(err)
		}
		if !hasAgent {
			continue
		}
		if !hasFile(file) {
			if err := r.createCapability(ctx, file, &pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_BACKUP}); err != nil {
				return err
			}
		}
		c, err := capability.Load(file)
		if err == nil {
			_, err = n.remote.InstallBackupAgent(c)
		}
		if err != nil {
			return n.describeError(err)
		}
	}
	return nil
}

// requestSnapshots gives the backups a snapshot without the thief's access, and says what to do where it cannot.
func (r *reclaimer) requestSnapshots() error {
	agents, stored := 0, 0
	for _, n := range r.nodes {
		_, hasAgent, err := n.remote.ReadBackupCapability()
		if err != nil {
			return n.describeError(err)
		}
		if !hasAgent {
			continue
		}
		agents++
		isStored, err := n.remote.RequestSnapshot()
		switch {
		case err != nil:
			return n.describeError(err)
		case isStored:
			stored++
			r.PrintStatus("the agent of node %s has stored a new snapshot", n.node.Name)
		default:
			r.PrintWrapped("warning: the agent of node %s has stored no new snapshot: it is off, failing, or of an older release", n.node.Name)
		}
	}
	if agents == 0 || stored < agents {
		r.PrintWrapped("warning: the newest backup may still let the thief in. Save another now: `weir snapshot save new.snap --connect %s`", r.dir.adminFile())
	}
	return nil
}
