package fleet

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/backup"
)

// Each node runs a snapshot agent, and all the agents share one capability. The cluster directory
// contains that capability if and only if weir setup manages the cluster's backups.

// backupFile returns the path of the snapshot agents' capability. The name is not backup.cap,
// because the manual uses that name for an agent that the operator runs.
func (d clusterDir) backupFile() string { return d.joinPath("backup-agent.cap") }

const adviceOnBackups = `A new agent keeps a day of hourly snapshots in ` + setup.BackupDir + `. They
lack build logs, artifacts and the CA. To store them off the node, edit
/etc/weir/backup/agent.yaml there; see docs/operate/backup.md.

`

// isRecentBackup reports whether the last backup that a node knows of is so recent that the agent
// which made it may still be running.
func isRecentBackup(status *pb.NodeStatus) bool {
	return time.Since(time.UnixMilli(status.GetLastBackupMs())) < backup.AgentLifetime
}

func hasBackup(ctx context.Context, admin *client.Client) bool {
	return slices.ContainsFunc(admin.Survey(ctx), func(r client.NodeReport) bool { return isRecentBackup(r.Status) })
}

// createBackupCapability creates the snapshot agents' capability if it is missing or was revoked. A
// recent backup does not prove that an agent exists, because a restored cluster remembers the last
// backup of the cluster that was lost.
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
	}
	err := capfile.Mint(f.Env, file, func(hash []byte) (*pb.NewCapability, error) {
		return admin.Admin().CreateCapability(ctx, &pb.CreateCapabilityRequest{
			Kind:        pb.CapabilityKind_CAPABILITY_BACKUP,
			TokenSha256: hash,
			Note:        "from weir setup",
		})
	})
	if client.Refused(err) {
		f.PrintWrapped("warning: the cluster gets no backups: %s", ui.Clean(client.Message(err)))
		return nil
	}
	return err
}

// refreshBackupCapability copies the addresses and CA pins from the admin capability to the backup
// capability, which may have missed a CA rotation. It then tests the backup capability with a call
// to the cluster.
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

// adoptBackupCapability copies the capability of a node's snapshot agent into the cluster
// directory, unless the directory already has one.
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

// startBackups installs the snapshot agent on the nodes that are being set up, and warns about each
// agent that does not work.
func (in *installer) startBackups(ctx context.Context, f finisher, admin *client.Client) error {
	nodes := slices.DeleteFunc(slices.Clone(in.machines), func(m *sshMachine) bool { return m.node == nil })
	if len(nodes) == 0 {
		return nil
	}
	newAgents, err := in.adoptAgents(nodes)
	if err != nil {
		return err
	}
	if err := f.createBackupCapability(ctx, admin); err != nil || !hasFile(in.dir.backupFile()) {
		return err
	}
	c, err := capability.Load(in.dir.backupFile())
	if err != nil {
		return err
	}
	pins, err := listClusterPins(ctx, admin)
	if err != nil {
		return err
	}
	if len(pins) == 0 { // Nodes of an early release do not report their CA pins.
		pins = c.Pins()
	}
	// Use the plan's addresses, because the operator's machine may know the nodes by other names.
	c, err = c.At(in.plan.Addresses(), pins)
	if err != nil {
		return err
	}
	hadBackup := hasBackup(ctx, admin)
	for _, m := range nodes {
		err := in.runOnMachines([]*sshMachine{m}, func(m *sshMachine) (string, error) {
			return installBackupAgent(ctx, admin, m.remote.BackupAgent(), c)
		})
		if err != nil {
			return withRepeatAdvice(err)
		}
	}
	if hadBackup && len(newAgents) > 0 && in.restoration == nil {
		in.PrintWrapped("the snapshots of %s stay on the node. If the cluster's other backups go elsewhere, such as to S3, "+
			"copy agent.yaml and agent.env in /etc/weir/backup from such a node, and restart weir-backup", ui.AbbreviateNames(newAgents))
	}
	if len(newAgents) > 0 {
		fmt.Fprint(in.Stdout, adviceOnBackups)
	}
	return nil
}

// listClusterPins asks the cluster for the pins of the CAs that its nodes trust. The local cluster
// directory may lack the newest CA, as the old directory does during weir setup reclaim.
func listClusterPins(ctx context.Context, admin *client.Client) ([]mtls.Pin, error) {
	list, err := admin.Members().ListMembers(ctx, &pb.ListMembersRequest{})
	if err != nil {
		return nil, err
	}
	return capfile.PinsOf(list)
}

// adoptAgents copies the capability of the nodes' existing snapshot agents into the cluster
// directory. It returns the names of the nodes whose new agents will keep their snapshots on the node.
func (in *installer) adoptAgents(nodes []*sshMachine) (newOnNode []string, err error) {
	for _, m := range nodes {
		_, hasAgent, err := m.remote.ReadBackupCapability()
		if err == nil {
			err = in.dir.adoptBackupCapability(m.remote)
		}
		if err != nil {
			return nil, m.describeError(err)
		}
		if !hasAgent && m.remote.BackupAgent().StoresOnNode() {
			newOnNode = append(newOnNode, m.node.Name)
		}
	}
	return newOnNode, nil
}

// adviseOnApplyingBackups tells the user how to start the snapshot agents, if the cluster has no
// backups yet. It is used when the cluster is set up without ssh.
func (f finisher) adviseOnApplyingBackups(ctx context.Context, admin *client.Client) {
	if hasFile(f.dir.backupFile()) && !hasBackup(ctx, admin) {
		fmt.Fprintf(f.Stdout, "\nThe cluster has no backups yet. For hourly snapshots, apply this on each node:\n  %s\n", f.dir.backupFile())
	}
}

// repinBackupAgent makes the machine's snapshot agent, if it has one, trust the CAs with the given
// pins.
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

// replaceBackupCapability gives the snapshot agents a new capability, which whoever stole the
// cluster's keys does not have.
func (r *reclaimer) replaceBackupCapability(ctx context.Context) error {
	file := r.dir.backupFile()
	if err := r.removeUnlessCreatedByReclaim(file); err != nil {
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

// requestSnapshots asks each snapshot agent for a new snapshot, so that restoring the newest backup
// does not bring back the stolen credentials. If that fails, it tells the user to save a snapshot
// by hand.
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
			r.PrintWrapped("warning: the agent of node %s has stored no new snapshot: it is off, or failing", n.node.Name)
		}
	}
	if agents == 0 || stored < agents {
		r.PrintWrapped("warning: the newest backup may still let the thief in. "+
			"Save another now: `weir snapshot save new.snap --connect %s`", r.dir.adminFile())
	}
	return nil
}
