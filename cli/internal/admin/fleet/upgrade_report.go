package fleet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/backup"
)

// This file has the texts of weir setup upgrade: the list of steps, the risks that the user must confirm, and
// the report after a failure. It changes no machine.

// printSteps shows what remains to be done.
func (u *upgrader) printSteps() {
	steps := u.listSteps()
	if len(steps) == 0 {
		return
	}
	fmt.Fprintf(u.Stdout, "Steps to %s:\n", ui.Clean(u.target.Version))
	for i, step := range steps {
		fmt.Fprintf(u.Stdout, "%3d. %s\n", i+1, strings.Join(ui.Wrap(ui.Clean(step), 74), "\n     "))
	}
}

// listSteps describes what the upgrade will do, one line for each step: certificate renewals, the snapshot, the
// nodes, and then the workers.
func (u *upgrader) listSteps() (steps []string) {
	for _, r := range u.renewals {
		steps = append(steps, fmt.Sprintf("renew the certificate of node %s, which ends on %s", r.node.Name, formatEnd(r.old.Certificate)))
	}
	if _, isDue := u.findSnapshot(); isDue {
		steps = append(steps, "save a snapshot in "+u.dir.joinPath(snapshotsDir))
	}
	for _, v := range u.nodes {
		if !v.needsRestart() && !v.isInstalled {
			steps = append(steps, v.title+": finish the installation")
		}
	}
	nodes := u.listNodesToRestart()
	for i, v := range nodes {
		title := v.title
		if findNodeStatus(u.before, v).GetState() == statename.NodeLeader {
			title += " (the leader)"
		}
		step := v.describeStep(title, !v.isInstalled, u.describeNodeRestart(v))
		if i == len(nodes)-1 && u.rollbackWillNeedSnapshot() {
			step += "; afterwards, only a snapshot leads back"
		}
		steps = append(steps, step)
	}
	workers := slices.Clone(u.workers)
	sortWorkers(workers)
	for _, v := range workers {
		needsInstall := !v.isInstalled && v.node == nil
		switch {
		case v.needsRestart() && v.findObstacle() == nil:
			steps = append(steps, v.describeStep(v.title, needsInstall, "restart after its builds"))
		case needsInstall:
			steps = append(steps, v.title+": only install")
		}
	}
	return steps
}

func (u *upgrader) describeNodeRestart(v *memberService) string {
	switch {
	case u.isNodeDown(v):
		return "start"
	case u.needsOutage(v):
		return "restart with an outage"
	}
	return "restart after may-stop"
}

func (s *memberService) describeStep(title string, needsInstall bool, restart string) string {
	now := "is down"
	if s.found.Sum != "" {
		now = "runs " + s.nameOldBuild(s.found.Build)
	}
	if needsInstall {
		restart = "install, and " + restart
	}
	return fmt.Sprintf("%s %s: %s", title, now, restart)
}

func (s *memberService) nameOldBuild(b setup.Build) string {
	if b.Release() == s.staged.New.Release() {
		return "another build of " + b.Release()
	}
	return b.Release()
}

// describeDowngrade returns a warning for the user to confirm if any service runs, or has
// installed, a newer release than the target. Otherwise it returns "".
func (u *upgrader) describeDowngrade() string {
	var newer []string
	for _, v := range slices.Concat(u.nodes, u.workers) {
		for _, b := range []setup.Build{v.found.Build, v.staged.Installed} {
			if setup.IsOlderRelease(u.target.Release(), b.Release()) {
				newer = append(newer, v.title+" has "+b.Release())
				break
			}
		}
	}
	if len(newer) == 0 {
		return ""
	}
	return ui.Clean(fmt.Sprintf("This goes back to an older release, %s: %s.", u.target.Release(), ui.AbbreviateNames(newer)))
}

// describeOutage returns a warning for the user to confirm if the cluster has no leader, or has too
// few voters to stay available during the upgrade. Otherwise it returns "".
func (u *upgrader) describeOutage() string {
	if !u.before.Quorum {
		return "The cluster has no leader, so no snapshot can be saved. The nodes that are down get the new weir first, all at once. " +
			"When all nodes have it, only a snapshot from before leads back."
	}
	if !slices.ContainsFunc(u.listNodesToRestart(), u.needsOutage) {
		return ""
	}
	return fmt.Sprintf("The cluster has only %s, so this is an outage: it does not answer while one restarts, usually for a few seconds. "+
		"Running builds continue, and clients wait.", ui.Count(u.countVoters(), "voter", "voters"))
}

func (u *upgrader) printDryRunEnd(risk string) {
	if len(u.listSteps()) == 0 {
		fmt.Fprintf(u.Stdout, "No machine that was reached needs %s.\n", ui.Clean(u.target.Release()))
	}
	if risk != "" {
		fmt.Fprintln(u.Stdout, strings.Join(ui.Wrap(risk, 78), "\n"))
	}
	fmt.Fprintln(u.Stdout, "Nothing has been changed.")
	for _, v := range u.workers {
		if err := v.findObstacle(); err != nil {
			u.leaveOut(err)
		}
	}
}

// offerBackups prints the command that sets up backups, if the cluster has no recent backup.
// Clusters that were set up by older releases have no snapshot agents.
func (u *upgrader) offerBackups() {
	for _, n := range u.before.Nodes {
		if isRecentBackup(n.Status) {
			return
		}
	}
	command := []string{"weir", "setup", "ssh"}
	for _, n := range u.nodes {
		command = append(command, n.formatNodeArgument())
	}
	if findClusterDir(DefaultClusterDir) != u.dir {
		command = append(command, "--dir", string(u.dir))
	}
	fmt.Fprintf(u.Stdout, "This cluster has no backups. For hourly snapshots on its nodes, run:\n  %s\n", ui.Clean(ui.CommandLine(command)))
}

// formatNodeArgument returns the argument that names this node in weir setup ssh. It adds the
// node's address if that differs from the one that ssh implies, because the command would otherwise
// add a new node.
func (m *memberMachine) formatNodeArgument() string {
	if m.node.Host == m.sshHost && m.node.Port == setup.DefaultPort {
		return m.login
	}
	return m.login + "=" + m.node.Address()
}

// reportLeftOut returns an error that lists, under heading, what the upgrade has skipped. It
// returns nil if nothing was skipped.
func (u *upgrader) reportLeftOut(heading string) error {
	if len(u.leftOut) == 0 {
		return nil
	}
	return cmdenv.WithExitCode(cmdenv.ExitInternal, fmt.Errorf("%s\n%s", listErrors(heading, u.leftOut), u.adviseOnRepeat()))
}

// reportStop returns an error that says what has failed, what state each service is in, and how to go on or back.
func (u *upgrader) reportStop(ctx context.Context, cause error) error {
	var text strings.Builder
	fmt.Fprintf(&text, "the upgrade has stopped: %s\n\n", cmdenv.ErrorMessage(cause))
	_ = ui.Text{W: &text, Whole: true}.Print(nil, func(t *ui.Table) { // a strings.Builder cannot fail
		t.Row("MACHINE", "SERVICE", "STATE")
		for _, v := range slices.Concat(u.nodes, u.workers) {
			t.Row(v.login, v.title, ui.Clean(v.describeState()))
		}
	})
	if len(u.leftOut) > 0 {
		fmt.Fprintln(&text, listErrors("Left out:", u.leftOut))
	}
	// Ignore the error: without the status, the advice is only less specific.
	all, _ := health.StatusOfNodes(ctx, u.Env, u.admin)
	fmt.Fprintf(&text, "\nTo go on, fix the cause and run the command again.\n%s", strings.Join(ui.Wrap(u.describeWayBack(all), 78), "\n"))
	return cmdenv.WithExitCode(cmdenv.ExitInternal, errors.New(text.String()))
}

func (s *memberService) describeState() string {
	p, err := s.readProcess()
	if err != nil {
		return "unknown: it cannot be asked"
	}
	var state string
	switch {
	case s.runsNew(p) && p.PID == s.getHealthyPID():
		return "upgraded"
	case s.runsNew(p):
		return "runs " + p.Release() + ", but has not proved healthy"
	case s.runsOld(p):
		state = "runs " + s.nameOldBuild(p.Build)
	default:
		state = "is down"
	}
	// On an error isInstalled is false, so the state makes no claim about the installation.
	if isInstalled, _ := s.remote.IsUpgradeInstalled(s.staged); isInstalled {
		state += "; starts " + s.staged.New.Release() + " next"
	}
	return state
}

// describeWayBack says how to return to the old release. Once the cluster's feature level is above that of the
// snapshot from before the upgrade, the nodes can return only with that snapshot.
func (u *upgrader) describeWayBack(all *pb.StatusOfNodes) string {
	level := readSnapshotLevel(u.snapshot)
	if level != 0 && findAgreedLevel(all) > level {
		return fmt.Sprintf("The cluster now uses what is new, so only %s takes the nodes back: see docs/operate/upgrade.md. "+
			"A worker can have its old weir back at any time, by hand.", u.nameSnapshot())
	}
	advice := "To go back, run it with the old package."
	if slices.ContainsFunc(slices.Concat(u.nodes, u.workers), func(v *memberService) bool { return v.staged.UsesPlain }) {
		advice = fmt.Sprintf("To go back, run it with the old package; "+
			"or, on one changed machine at a time, move %s to %s and restart its services.",
			setup.PreviousProgram, setup.PlainProgram)
	}
	return fmt.Sprintf("%s If a node then says `upgrade this node`, only %s leads back.", advice, u.nameSnapshot())
}

// readSnapshotLevel returns the feature level of a snapshot, or 0 if it cannot be read.
func readSnapshotLevel(file string) uint32 {
	f, err := os.Open(file)
	if err != nil {
		return 0
	}
	defer f.Close()
	snapshot, err := backup.Open(f)
	if err != nil {
		return 0
	}
	defer snapshot.Close()
	return snapshot.Header.FeatureLevel
}
