package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/admin/snapshots"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/s3"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// With --restore, the named nodes bootstrap a new cluster with the directory's keys, and the
// snapshot becomes its state. The remaining steps are the same as without --restore.

// restoration holds the extra state of a run with --restore.
type restoration struct {
	*snapshots.File
	oldAddresses []string     // addresses at which the old cluster might still answer
	dropped      []setup.Node // the plan's nodes that are not on the command line
	answering    []string     // names of the nodes that answer but whose cluster is empty
	isDone       bool         // the snapshot has been restored
}

const adviceOnOtherSnapshot = `see "With nothing but a snapshot" in docs/operate/backup.md`

// openSnapshot opens the snapshot given with --restore. It returns an error if the directory's
// admin capability would not be valid after the restore.
func (in *installer) openSnapshot(ctx context.Context, nodes []string) error {
	switch {
	case in.Restore == "" && in.Yes:
		return cmdenv.UsageError("--yes is only for --restore")
	case in.Restore == "":
		return nil
	case len(nodes) == 0:
		return cmdenv.UsageError("--restore: name the nodes of the restored cluster")
	case in.Restore == "-" && !in.Yes:
		return cmdenv.UsageError("the snapshot is on standard input, so weir cannot ask: use --yes")
	case !hasFile(in.dir.planFile()):
		return cmdenv.UsageError("there is no cluster in %s: name the lost cluster's directory with --dir. If that is lost too, %s",
			in.dir, adviceOnOtherSnapshot)
	}
	admin, err := capability.Load(in.dir.adminFile())
	if err != nil {
		return cmdenv.UsageError("%w; copy the admin capability there", err)
	}
	file, err := snapshots.Open(ctx, in.Env, in.Restore, s3.Options{})
	if err != nil {
		return err
	}
	in.restoration = &restoration{File: file, oldAddresses: admin.Addrs()}
	in.pins = admin.Pins()
	in.lastSettings = file.State.Autopilot().GetLastSettings()
	in.lastZones = map[string]string{}
	for _, z := range file.State.Autopilot().GetLastZones() {
		in.lastZones[z.Name] = z.Zone
	}
	if known, ok := file.State.CapabilityByHash(client.TokenHash(admin.Token())); !ok || known.Revoked != 0 {
		return cmdenv.UsageError("%s does not work with this snapshot, which is of another cluster or older than that capability: "+
			"check the snapshot and --dir. To restore it anyway, %s", in.dir.adminFile(), adviceOnOtherSnapshot)
	}
	return nil
}

// dropUnnamedNodes leaves only the named nodes in the plan.
func (in *installer) dropUnnamedNodes() error {
	r := in.restoration
	r.oldAddresses = append(r.oldAddresses, in.plan.Addresses()...)
	for _, n := range slices.Concat(in.plan.AllNodes(), in.plan.Others) {
		if !slices.ContainsFunc(in.machines, func(m *sshMachine) bool { return *m.node == n }) {
			r.dropped = append(r.dropped, n)
		}
	}
	if len(in.added) == len(in.machines) {
		return fmt.Errorf("workers and clients would not find these nodes: give at least one an old address (%s). If you cannot, %s",
			strings.Join(setup.Plan{Nodes: r.dropped}.Addresses(), ", "), adviceOnOtherSnapshot)
	}
	for _, n := range r.dropped {
		in.plan.RemoveNode(n.Name)
	}
	return nil
}

// removeDroppedFromJoin takes the dropped nodes out of the configurations that the named machines still have, since
// other machines may get their addresses. It comes before the plan is saved, so that a repeat does it again.
func (in *installer) removeDroppedFromJoin() {
	if in.restoration == nil {
		return
	}
	for _, m := range in.machines {
		if m.node == nil || m.becomesNode() {
			continue
		}
		peers := slices.DeleteFunc(in.plan.Addresses(), func(address string) bool { return address == m.node.Address() })
		for _, dropped := range in.restoration.dropped {
			if err := m.remote.RemoveFromJoin(in.pins, m.node.Name, dropped.Address(), peers); err != nil {
				in.PrintStatus("warning: %v\n  Take %s out of join in its /etc/weir/node.yaml yourself", m.describeError(err), dropped.Address())
			}
		}
	}
}

// rewriteNodeFiles brings the files for weir setup apply up to date with the nodes that were dropped.
func (in *installer) rewriteNodeFiles() error {
	for _, n := range in.restoration.dropped {
		if err := removeIfExists(in.dir.nodeFile(n)); err != nil {
			return err
		}
	}
	return in.dir.writeKeysAndNodeFiles(in.plan)
}

// connectAsNode returns a client that authenticates with a node's certificate, because empty nodes
// do not know any capability.
func (in *installer) connectAsNode(addresses []string, retryFor time.Duration) (*client.Client, error) {
	hasKeys := func(m *sshMachine) bool { return m.node != nil && !slices.Contains(in.added, *m.node) }
	// dropUnnamedNodes has checked that at least one named node is not new, and so has keys.
	node := in.machines[slices.IndexFunc(in.machines, hasKeys)].node
	return tlsdir.ClientAsNode(in.Env, in.dir.tlsDir(*node), addresses, retryFor)
}

// refuseAnsweringCluster returns an error if any node that may have data still answers. Empty nodes
// may answer, and may even have formed a cluster, as they do after an interrupted run.
func (in *installer) refuseAnsweringCluster(ctx context.Context) error {
	r := in.restoration
	slices.Sort(r.oldAddresses)
	cl, err := in.connectAsNode(slices.Compact(r.oldAddresses), in.Wait)
	if err != nil {
		return err
	}
	defer cl.Close()
	// A node that has not joined a cluster yet reports the id "".
	isEmpty := map[string]bool{"": true} // ids of the clusters that are known to be empty
	reports := cl.Survey(ctx)
	for _, report := range reports {
		// A refusal or a TLS error also shows that a node runs there.
		if report.Err != nil && (client.Reason(report.Err) != "" || mtls.Explain(report.Err) != "") {
			return cmdenv.UsageError("nothing has been changed, because a node still answers at %s: %s\nStop that node, and run the command again",
				report.Address, ui.Clean(client.Brief(report.Err)))
		}
		if report.Err != nil {
			continue
		}
		id := report.Status.ClusterId
		if !isEmpty[id] && (id == r.Header.ClusterId || !in.isClusterEmpty(ctx, report.Address)) {
			return cmdenv.UsageError("nothing has been changed, because a cluster still answers: node %s at %s\n"+
				"  To take a running cluster back to a snapshot, use `weir snapshot restore`.\n"+
				"  If some nodes still have their data, recover them: see docs/operate/recover.md.\n"+
				"  If an earlier run has restored the snapshot, repeat this command without --restore and --yes",
				ui.Clean(report.Status.Name), report.Address)
		}
		isEmpty[id] = true
		r.answering = append(r.answering, report.Status.Name)
	}
	return nil
}

// emptyClusterTimeout is how long a cluster of unknown nodes may take to show that it is empty.
const emptyClusterTimeout = 30 * time.Second

// isClusterEmpty reports whether the cluster of the node at an address is known to be empty.
func (in *installer) isClusterEmpty(ctx context.Context, address string) bool {
	cl, err := in.connectAsNode([]string{address}, min(in.Wait, emptyClusterTimeout))
	if err != nil {
		return false
	}
	defer cl.Close()
	isEmpty, err := snapshots.IsClusterEmpty(ctx, cl)
	return err == nil && isEmpty
}

// checkRestoreMachine refuses a node that may have data, or whose weir could not read the snapshot.
func (in *installer) checkRestoreMachine(m *sshMachine) error {
	r := in.restoration
	if r == nil || m.node == nil {
		return nil
	}
	if m.remote.HasNodeState && !slices.Contains(r.answering, m.node.Name) {
		return errors.New("it has a node's data, which may be newer than the snapshot: " +
			"start weir-server there, and see docs/operate/recover.md. " +
			"To give that data up, move the content of its data directory away")
	}
	if m.becomesNode() && m.zone == "" && len(in.listSnapshotZones()) > 0 {
		return fmt.Errorf("it needs a zone, since the lost cluster had zones (%s): add --zone ZONE=%s",
			ui.Clean(strings.Join(in.listSnapshotZones(), ", ")), m.Text)
	}
	level, err := m.remote.ReadPreparedLevel()
	if err == nil && level < r.Header.FeatureLevel {
		err = fmt.Errorf("weir %s cannot read the snapshot: use weir %s or later, as with --package", m.version, ui.Clean(r.Header.Version))
	}
	return err
}

// listSnapshotZones returns the sorted zones of the lost cluster.
func (in *installer) listSnapshotZones() (zones []string) {
	if in.restoration == nil {
		return nil
	}
	for _, role := range in.restoration.State.Autopilot().GetRoles() {
		if role.Zone != "" {
			zones = append(zones, role.Zone)
		}
	}
	slices.Sort(zones)
	return slices.Compact(zones)
}

// startRestoredNodes starts the nodes as a new cluster, and restores the snapshot.
func (in *installer) startRestoredNodes(
	ctx context.Context,
	f finisher,
	nodes []*sshMachine,
	start func(*sshMachine) (string, error),
) error {
	err := in.runOnMachines(nodes, func(m *sshMachine) (output string, err error) {
		err = m.remote.AllowBootstrap(in.plan.Addresses())
		if err == nil {
			output, err = start(m)
		}
		return output, errors.Join(err, m.remote.EndBootstrap())
	})
	if err != nil {
		return withRepeatAdvice(err)
	}
	f.nodes = in.plan.AllNodes()
	if err := f.awaitNodes(ctx); err != nil {
		return err
	}
	if err := in.restoreSnapshot(ctx, f); err != nil {
		return err
	}
	admin, err := capability.Load(in.dir.adminFile())
	if err != nil {
		return err
	}
	if !slices.Equal(slices.Sorted(slices.Values(admin.Addrs())), slices.Sorted(slices.Values(in.plan.Addresses()))) {
		refreshCapabilities(ctx, in.Env, in.dir, in.plan)
	}
	return nil
}

// restoreSnapshot gives the new cluster its state, once the nodes have agreed on their feature level.
func (in *installer) restoreSnapshot(ctx context.Context, f finisher) error {
	r := in.restoration
	cl, err := in.connectAsNode(in.plan.Addresses(), in.Wait)
	if err != nil {
		return err
	}
	defer cl.Close()
	err = f.awaitStep(ctx, "the nodes", func() (problems []string) {
		for _, report := range cl.Survey(ctx) {
			if report.Status.GetAgreedLevel() < r.Header.FeatureLevel {
				problems = append(problems, fmt.Sprintf("%s does not use feature level %d yet", report.Address, r.Header.FeatureLevel))
			}
		}
		return problems
	})
	if err != nil {
		return err
	}
	if err := r.RestoreIntoEmpty(ctx, in.Env, cl); err != nil {
		return withRepeatAdvice(fmt.Errorf("restore the snapshot: %w", err))
	}
	r.isDone = true
	in.noteStateWithAdvice("the snapshot is restored", "leave out --restore and --yes from now on")
	in.PrintStatus("restored the snapshot of %s", formatSnapshotTime(r.Header))
	return nil
}

// returningWorkersTimeout limits the wait for the first worker of a restored cluster.
const returningWorkersTimeout = 45 * time.Second

// awaitReturningWorker waits a while for any worker of the pool, so that the test build can run.
func (in *installer) awaitReturningWorker(ctx context.Context, f finisher, admin *client.Client) {
	f.wait = min(f.wait, returningWorkersTimeout)
	// Ignore a timeout: testCluster reports it if no worker has reconnected.
	_ = f.awaitStep(ctx, "a worker", func() []string {
		list, err := admin.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: in.Pool})
		isConnected := func(w *pb.Worker) bool { return w.Connected }
		if err == nil && (len(list.Workers) == 0 || slices.ContainsFunc(list.Workers, isConnected)) {
			return nil
		}
		return []string{"none has reconnected yet"}
	})
}
