package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/snapshots"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/proto/pb"
)

// weir setup upgrade saves a snapshot, and then restarts the nodes one at a time, the leader last. A node
// restarts only when the cluster can do without it, and must be healthy again before the next one stops. Once
// all nodes run the new release, the cluster may raise its feature level. The old release then cannot read the
// state any more, and only the snapshot leads back.

const snapshotsDir = "snapshots"

var unsafeInFileName = lazyregexp.New(`[^0-9A-Za-z.+-]`)

// snapshotPrefix returns the file name prefix of the snapshots saved before an upgrade to the
// target release. The rest of the name is a timestamp.
func (u *upgrader) snapshotPrefix() string {
	return "before-" + unsafeInFileName.ReplaceAllString(u.target.Release(), "-") + "_"
}

// findSnapshot returns the newest snapshot saved before an upgrade to the target release, and
// whether a new snapshot should be saved. A new snapshot is due only while some node still runs the
// old weir, because afterwards the feature level may have risen. A resumed upgrade reuses its
// snapshot if that is less than a day old.
func (u *upgrader) findSnapshot() (newest string, isDue bool) {
	isRecent := false
	if files := tlsdir.GlobIn(u.dir.joinPath(snapshotsDir), u.snapshotPrefix()+"*.snap"); len(files) > 0 {
		newest = slices.Max(files)
		info, err := os.Stat(newest)
		isRecent = err == nil && u.Now().Sub(info.ModTime()) < tlsdir.Day
	}
	hasOldNode := slices.ContainsFunc(u.nodes, func(v *memberService) bool { return v.runsOld(v.found) })
	hasBegun := slices.ContainsFunc(u.nodes, func(v *memberService) bool { return v.wasInstalled })
	isAlreadySaved := hasBegun && isRecent
	return newest, u.before.Quorum && hasOldNode && !isAlreadySaved
}

// saveSnapshotBefore saves a snapshot if one is due, and sets u.snapshot. Each snapshot gets its
// own file, so none is ever overwritten.
func (u *upgrader) saveSnapshotBefore(ctx context.Context) error {
	newest, isDue := u.findSnapshot()
	if !isDue {
		u.snapshot = newest
		return nil
	}
	if err := os.MkdirAll(u.dir.joinPath(snapshotsDir), 0o700); err != nil {
		return err
	}
	file := u.dir.joinPath(snapshotsDir, u.snapshotPrefix()+u.Now().UTC().Format(snapshots.FileTimeLayout)+".snap")
	_, err := snapshots.WriteFile(file, func(w *os.File) error {
		_, err := snapshots.Save(ctx, u.admin, false, w)
		return err
	})
	if err != nil {
		return fmt.Errorf("save a snapshot: %w", err)
	}
	u.snapshot = file
	u.PrintStatus("saved %s", file)
	return nil
}

func findNodeStatus(all *pb.StatusOfNodes, v *memberService) *pb.NodeStatus {
	for _, n := range all.GetNodes() {
		if n.Status.GetName() == v.node.Name {
			return n.Status
		}
	}
	return nil
}

// isNodeDown reports whether the checks have found a node stopped, or crashing over and over.
func (u *upgrader) isNodeDown(v *memberService) bool {
	hasJustCrashed := v.found.Restarts > 0 && v.found.Age < time.Minute
	return v.found.PID == 0 || (hasJustCrashed && findNodeStatus(u.before, v) == nil)
}

// listNodesToRestart returns the nodes that do not run the new weir yet, in the order of sortNodes.
func (u *upgrader) listNodesToRestart() []*memberService {
	nodes := slices.DeleteFunc(slices.Clone(u.nodes), func(v *memberService) bool { return !v.needsRestart() })
	sortNodes(nodes, u.before)
	return nodes
}

// sortNodes sorts nodes into their upgrade order. Nodes that are not ready come first, because the
// other nodes may not be stopped until these are back. The leader comes last.
func sortNodes(nodes []*memberService, all *pb.StatusOfNodes) {
	rank := func(v *memberService) int {
		switch status := findNodeStatus(all, v); {
		case status.GetState() == statename.NodeLeader:
			return 2
		case status.GetReady():
			return 1
		}
		return 0
	}
	slices.SortStableFunc(nodes, func(a, b *memberService) int { return cmp.Compare(rank(a), rank(b)) })
}

func (u *upgrader) countVoters() (voters int) {
	for _, m := range health.MembersOf(u.before.Nodes) {
		if m.Suffrage == statename.Voter {
			voters++
		}
	}
	return voters
}

// needsOutage reports whether the cluster cannot work while this node restarts, however healthy the others are.
func (u *upgrader) needsOutage(v *memberService) bool {
	isThisVoter := func(m *pb.Member) bool { return m.Name == v.node.Name && m.Suffrage == statename.Voter }
	return u.countVoters() <= 2 && slices.ContainsFunc(health.MembersOf(u.before.Nodes), isThisVoter)
}

// upgradeNodes brings all nodes to the new weir. In a cluster without a leader, it first starts the nodes that
// are down, all at once.
func (u *upgrader) upgradeNodes(ctx context.Context) error {
	waiting := u.listNodesToRestart()
	if !u.before.Quorum {
		if err := u.restartDownNodes(); err != nil {
			return err
		}
		waiting = slices.DeleteFunc(waiting, u.isNodeDown)
	}
	// First check the nodes that need no restart, because an earlier run may have failed at one of
	// them.
	for _, v := range u.nodes {
		if slices.Contains(waiting, v) {
			continue
		}
		if err := u.installWeir(v.upgradeMachine); err != nil {
			return err
		}
		if err := u.awaitHealthy(ctx, v, u.findNodeProblem); err != nil {
			return err
		}
	}
	for len(waiting) > 0 {
		all, err := health.StatusOfNodes(ctx, u.Env, u.admin) // the leader may have changed
		if err != nil {
			return err
		}
		sortNodes(waiting, all)
		if err := u.upgradeNode(ctx, waiting[0], len(waiting) == 1); err != nil {
			return err
		}
		waiting = waiting[1:]
	}
	return nil
}

// restartDownNodes upgrades and starts all nodes that are down, without waiting in between, because
// no node can become ready without a majority.
func (u *upgrader) restartDownNodes() error {
	for _, v := range u.nodes {
		if !u.isNodeDown(v) {
			continue
		}
		if err := u.installWeir(v.upgradeMachine); err != nil {
			return err
		}
		if err := u.restartService(v); err != nil {
			return err
		}
	}
	return nil
}

// upgradeNode installs the new weir on a node, restarts the node, and waits until it is healthy. It
// checks twice that the node may stop. The first check is before the installation, because after
// that any restart would use the new weir. The second is before the restart, because the
// installation may take so long that the first answer is out of date.
func (u *upgrader) upgradeNode(ctx context.Context, v *memberService, isLast bool) error {
	if err := u.awaitMayStop(ctx, v); err != nil {
		return err
	}
	if isLast && u.rollbackWillNeedSnapshot() {
		u.PrintStatus("%s is the last one: afterwards, only %s leads back", v.title, u.nameSnapshot())
	}
	if err := u.installWeir(v.upgradeMachine); err != nil {
		return err
	}
	if err := u.awaitMayStop(ctx, v); err != nil {
		return err
	}
	if err := u.restartService(v); err != nil {
		return err
	}
	return u.awaitHealthy(ctx, v, u.findNodeProblem)
}

// rollbackWillNeedSnapshot reports whether, once the last node is upgraded, going back to the old release will
// need a snapshot. It is false only if this run may itself be the rollback of an unfinished
// upgrade.
func (u *upgrader) rollbackWillNeedSnapshot() bool {
	isFirstRun := !slices.ContainsFunc(u.nodes, func(v *memberService) bool { return !v.needsRestart() })
	return isFirstRun || u.targetLevel > findAgreedLevel(u.before)
}

func (u *upgrader) nameSnapshot() string {
	if u.snapshot == "" {
		return "a snapshot from before the upgrade"
	}
	return "the snapshot " + u.snapshot
}

// awaitMayStop waits until the cluster can do without node v, and fails if an upgraded service has
// crashed in the meantime. A cluster with one or two voters can never spare a voter. The user has
// then accepted an outage, and awaitMayStop only waits until the other voters are ready.
func (u *upgrader) awaitMayStop(ctx context.Context, v *memberService) error {
	deadline := time.Now().Add(u.Wait)
	lastReason := ""
	return cmdenv.PollUntil(ctx, health.StopCheckInterval, func() (bool, error) {
		if err := u.recheckUpgraded(); err != nil {
			return false, err
		}
		check, err := (&health.MayStopOptions{VotesOnly: true}).CheckStop(ctx, u.Env, u.admin, v.node.Name)
		if err == nil {
			return true, nil
		}
		isRefused := cmdenv.ExitCode(err) == cmdenv.ExitRefused
		lacksOnlyOwnVote := isRefused && len(check.GetReasons()) == 1 && int(check.VotesLeft) == u.countVoters()-1
		if lacksOnlyOwnVote && u.needsOutage(v) {
			return true, nil
		}
		why := ui.Clean(cmdenv.ErrorMessage(err))
		if time.Now().After(deadline) {
			return false, fmt.Errorf("%s may not be stopped after %v: %s", v.title, u.Wait, why)
		}
		if why != lastReason {
			u.PrintWrapped("waiting until %s may be stopped: %s", v.title, why)
			lastReason = why
		}
		return false, nil
	})
}

// findNodeProblem returns nil if the node is a healthy member that runs the target release, and
// otherwise an error with the reason.
func (u *upgrader) findNodeProblem(ctx context.Context, v *memberService) error {
	all, err := health.StatusOfNodes(ctx, u.Env, u.admin)
	if err != nil {
		return err
	}
	facts := health.StopFactsOf(all, true)
	i := slices.IndexFunc(facts.Members, func(m *pb.Member) bool { return m.Name == v.node.Name })
	if i < 0 {
		return errors.New("no node lists it as a member")
	}
	status := findNodeStatus(all, v)
	if trouble := facts.TroubleOf(facts.Members[i]); trouble != "" {
		return errors.New(strings.TrimSuffix("it "+trouble+": "+status.GetWhy(), ": "))
	}
	if status.GetVersion() != u.target.Release() {
		return fmt.Errorf("the node at %s runs %s", v.node.Address(), status.GetVersion())
	}
	return nil
}
