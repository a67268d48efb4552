package fleet

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

// RemoveOptions are the flags of weir setup remove.
type RemoveOptions struct {
	MaintenanceOptions
	DeleteData bool
}

// RemoveHost takes a machine out of the cluster, and stops its services.
func RemoveHost(ctx context.Context, e *cmdenv.Env, name string, o RemoveOptions) error {
	s, err := beginMaintenance(ctx, e, o.MaintenanceOptions)
	if err != nil {
		return err
	}
	defer s.endMaintenance()
	defer explainInterrupts(e, &s.interruptNote)()
	err = (&hostRemoval{maintenance: s, name: name, deletesData: o.DeleteData}).removeHost(ctx)
	return withMajorityAdvice(ctx, e, s.admin, err)
}

// hostRemoval is one run of weir setup remove. Each step first checks whether it has been done
// already. The machine is removed from the plan last, so that a rerun after an interruption still
// finds it.
type hostRemoval struct {
	*maintenance
	name        string // the machine's name as given on the command line
	deletesData bool

	host       setup.Host     // the node and workers to remove from the cluster and the plan
	machine    *memberMachine // nil if the machine cannot be reached
	firstLogin string         // the first ssh destination that was tried for the machine
	whyNoLogin error
}

func (r *hostRemoval) removeHost(ctx context.Context) error {
	if err := r.lockReachableNodes(ctx); err != nil {
		return err
	}
	if err := r.findMachine(ctx); err != nil {
		return err
	}
	if err := r.saveLogins(); err != nil {
		return err
	}
	return r.removeMachine(ctx)
}

// lockReachableNodes takes the upgrade lock on the nodes that ssh can reach, and skips the rest. An
// upgrade must lock all nodes, so a single lock is enough to keep it out.
func (r *hostRemoval) lockReachableNodes(ctx context.Context) error {
	hosts, err := r.listHosts(ctx)
	if err != nil {
		return err
	}

	// Only nodes are locked. logInToHosts looks for every node and worker that hosts lists, so take out those that
	// the cluster does not know, and mark the remaining workers as needing no login.
	r.needsNoLogin = map[*pb.Worker]bool{}
	for i := range hosts {
		h := &hosts[i]
		if h.Member == nil {
			h.Node = nil
		}
		h.Workers = slices.DeleteFunc(h.Workers, func(w setup.HostWorker) bool { return w.Status == nil })
		for _, w := range h.Workers {
			r.needsNoLogin[w.Status] = true
		}
	}

	missingNodes, _, err := r.logInToHosts(ctx, hosts)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(r.machines, func(m *memberMachine) bool { return m.node != nil }) {
		r.PrintStatus("%s", listErrors("warning: no node could be locked, so make sure that nobody upgrades the cluster now:", missingNodes))
	}
	return r.lockNodes(ctx)
}

// removeMachine carries out the steps of the removal. Here and in the steps, noteState prints nothing: it sets
// the text that the user sees if the command is interrupted.
func (r *hostRemoval) removeMachine(ctx context.Context) error {
	if r.host.Member != nil { // Remove the member first, because this is the only step that the cluster can refuse.
		if err := r.removeMember(ctx, r.host.Member); err != nil {
			return err
		}
	}
	for _, step := range []func(context.Context) error{r.stopNode, r.drainWorkers, r.stopWorker,
		r.forgetWorkers, r.deleteMachineData, r.updateOtherNodes, r.updateDirectory} {
		r.noteState("%s is partly removed: the steps above are done", r.name)
		if err := step(ctx); err != nil {
			return withRepeatAdvice(err)
		}
	}
	switch {
	case r.machine == nil:
		r.PrintStatus("warning: %v\n  Its services are still enabled, and a worker would join again. "+
			"If the machine comes back, run `weir setup remove %s`",
			r.whyNoLogin, ui.Clean(r.firstLogin))
		fmt.Fprintf(r.Stdout, "%s has left the cluster. The machine itself was not changed.\n", r.name)
	case r.machine.identity == setup.Identity{}:
		fmt.Fprintf(r.Stdout, "%s has left the cluster.\nThe machine has no keys of this cluster, and was not changed.\n", r.name)
	case r.deletesData:
		fmt.Fprintf(r.Stdout, "%s has left the cluster, and weir's data and keys there are deleted.\n", r.name)
	default:
		fmt.Fprintf(r.Stdout,
			"%s has left the cluster. Its data and keys are still on the machine:\n"+
				"to delete them, run `weir setup remove %s --delete-data`.\n", r.name, r.machine.login)
	}
	return nil
}

// removeMember removes a node from the cluster while the node still runs, so that the other nodes
// can copy data from it.
// It refuses if the remaining voters would lack a working majority. If they would have just a majority, it
// first tries to hand the vote to a standby: a node without a vote. Failing that, it asks the user and forces
// the removal.
func (r *hostRemoval) removeMember(ctx context.Context, m *pb.Member) error {
	list, err := r.admin.Members().ListMembers(ctx, &pb.ListMembersRequest{})
	if err != nil {
		return err
	}

	// Refuse if the remaining voters would lack a working majority.
	voters, working := 0, 0 // Both counts exclude the node that is being removed.
	for _, other := range list.Members {
		if other.Suffrage == statename.Voter && other.NodeId != m.NodeId {
			voters++
			if other.Health != statename.MemberSilent {
				working++
			}
		}
	}
	majority := voters/2 + 1
	isVoter := m.Suffrage == statename.Voter
	if isVoter && working < majority {
		return cmdenv.WithExitCode(cmdenv.ExitRefused, fmt.Errorf("without node %s, the cluster would lose its majority: "+
			"it would need %s, and have %d. "+
			"Add a node, or start those that are down. Nothing has been changed", m.Name, ui.Count(majority, "vote", "votes"), working))
	}

	zoneWarning := r.describeLastThirdZone(ctx, m)
	if zoneWarning != "" {
		r.PrintWrapped("warning: %s", zoneWarning)
	}

	// losesTolerance means that the cluster could not survive another failure afterwards. The cluster refuses such
	// a removal unless a standby takes the vote, or the removal is forced. Without force it also refuses to give up
	// the only node of a third zone, so no standby is tried after that warning.
	isWorkingVoter := isVoter && m.Health != statename.MemberSilent
	losesTolerance := isWorkingVoter && voters > 1 && working == majority
	hasNonvoter := slices.ContainsFunc(list.Members, func(other *pb.Member) bool { return other.Suffrage != statename.Voter })
	if losesTolerance && hasNonvoter && zoneWarning == "" {
		isRemoved, err := r.tryRemovalWithStandby(ctx, m)
		if isRemoved || err != nil {
			return err
		}
	}
	if losesTolerance {
		question := fmt.Sprintf("Without node %s, the cluster stops if any other voter fails.\nTo avoid that, add a node first.", m.Name)
		if err := r.AskConfirmation(r.Yes, question); err != nil {
			return err
		}
	}

	// Ask the cluster whether it can do without the node, as weir raft may-stop does. That covers the node's logs and
	// files, which a forced removal does not check. With only two voters the answer is always no, since a stopped
	// voter still counts for the majority. A removed one does not, so the question is left out then.
	if voters > 1 {
		if err := r.awaitLeaveCheck(ctx, m, losesTolerance); err != nil {
			return err
		}
	}
	err = r.repeatWhileRefused(ctx, func() error { return r.requestRemoval(ctx, m, losesTolerance) })
	if err != nil {
		return withRepeatAdvice(fmt.Errorf("remove node %s: %w", m.Name, err))
	}
	r.PrintStatus("removed node %s from the cluster", m.Name)
	if working == majority {
		r.PrintStatus("warning: the cluster now stops if any voter fails: add a node with `weir setup ssh`")
	}
	return nil
}

// tryRemovalWithStandby removes a voter without force. The cluster allows that if a standby is ready to take the vote.
func (r *hostRemoval) tryRemovalWithStandby(ctx context.Context, m *pb.Member) (isRemoved bool, _ error) {
	if err := r.awaitLeaveCheck(ctx, m, false); err != nil {
		return false, err
	}
	if err := r.awaitStableStandbys(ctx); err != nil {
		return false, err
	}
	err := r.requestRemoval(ctx, m, false)
	// A leader hands over before it is removed, and the next leader times the standbys anew from its election.
	if client.Reason(err) == reason.Refused && m.Leader {
		if err := r.awaitStableStandbys(ctx); err != nil {
			return false, err
		}
		err = r.requestRemoval(ctx, m, false)
	}
	if client.Reason(err) == reason.Refused {
		r.noteState("nothing has been changed")
		return false, nil
	}
	if err != nil && client.Reason(err) != reason.NotFound {
		return false, withRepeatAdvice(fmt.Errorf("remove node %s: %w", m.Name, err))
	}
	r.PrintStatus("removed node %s from the cluster; a standby has taken its vote", m.Name)
	return true, nil
}

// awaitStableStandbys waits until no healthy standby is too new for a vote, for as long as --wait allows. A node
// gets a vote only after it has been healthy for a time: the cluster's setting stable-after.
func (r *hostRemoval) awaitStableStandbys(ctx context.Context) error {
	deadline := r.Now().Add(r.Wait)
	return cmdenv.PollUntil(ctx, cmdenv.WorkerPollInterval, func() (bool, error) {
		report, err := r.admin.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{})
		isWaiting := func(m *pb.MemberHealth) bool {
			return !m.Voter && m.Health == statename.MemberHealthy &&
				m.ForMs < report.Settings.GetStableAfterMs()+health.StandbyReadyDelay.Milliseconds()
		}
		// If the leader cannot say, the removal itself says why.
		return err != nil || !slices.ContainsFunc(report.Members, isWaiting) || !r.Now().Before(deadline), nil
	})
}

// awaitLeaveCheck waits for may-stop, whose answer is yes, no or unknown. It returns an error for no. Unknown is an
// error only if the removal is forced, since the cluster checks any other removal itself.
func (r *hostRemoval) awaitLeaveCheck(ctx context.Context, m *pb.Member, isForced bool) error {
	check, err := (&health.MayStopOptions{Wait: r.Wait}).AwaitYes(ctx, r.Env, r.admin, m.NodeId)
	if check == nil {
		return err
	}
	if check.Answer == stopcheck.StopNo || (check.Answer != stopcheck.StopYes && isForced) {
		reasons := ui.Clean(strings.Join(check.Reasons, "; "))
		return cmdenv.WithExitCode(cmdenv.ExitCode(err), fmt.Errorf("node %s cannot leave now: %s. Nothing has been changed", m.Name, reasons))
	}
	return nil
}

func (r *hostRemoval) requestRemoval(ctx context.Context, m *pb.Member, isForced bool) error {
	r.noteState("node %s still runs, and may have left the cluster\nSee `weir raft list`.", m.Name)
	_, err := r.admin.Members().RemoveMember(ctx, &pb.RemoveMemberRequest{Member: m.NodeId, Force: isForced})
	return err
}

// describeLastThirdZone returns a warning if a member is the only node of one of three zones.
func (r *hostRemoval) describeLastThirdZone(ctx context.Context, m *pb.Member) string {
	ctx, cancel := context.WithTimeout(ctx, health.StopCheckTimeout)
	defer cancel()
	report, _ := r.admin.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{}) // the removal says why no leader answers
	return health.WarnOfLastThirdZone(report, m.NodeId)
}

// repeatWhileRefused repeats a removal for as long as --wait allows. What is gone already counts as removed.
func (r *hostRemoval) repeatWhileRefused(ctx context.Context, remove func() error) error {
	deadline := r.Now().Add(r.Wait)
	return cmdenv.PollUntil(ctx, cmdenv.WorkerPollInterval, func() (bool, error) {
		switch err := remove(); {
		case err == nil, client.Reason(err) == reason.NotFound:
			return true, nil
		case client.Reason(err) == reason.Refused && r.Now().Before(deadline):
			return false, nil
		default:
			return false, err
		}
	})
}

func (r *hostRemoval) stopNode(context.Context) error {
	if r.machine == nil || r.machine.identity.Node == "" {
		return nil
	}
	return r.disableService(setup.NodeService)
}

func (r *hostRemoval) stopWorker(context.Context) error {
	if r.machine == nil || r.machine.identity.Worker == "" {
		return nil
	}
	return r.disableService(setup.WorkerService)
}

func (r *hostRemoval) disableService(s setup.Service) error {
	err := r.machine.describeError(r.machine.remote.DisableService(s))
	return r.ReportSuccess(err, "stopped and disabled %s on %s", s.Unit, r.machine.login)
}

// removalReason is the reason that the cluster records when a worker is paused for its removal.
const removalReason = "it is leaving the cluster"

// drainWorkers pauses the machine's workers and waits for their builds to finish. It does not leave
// the waiting to systemd, which would kill the builds after two hours. The builds of a dead worker
// run again elsewhere when their leases expire.
func (r *hostRemoval) drainWorkers(ctx context.Context) error {
	for _, w := range r.host.Workers {
		if w.Status == nil {
			continue
		}
		r.noteState("worker %s stays paused, and finishes its builds\nTo keep it, run `weir worker unpause %s %[1]s`.", w.Name, w.Pool)
		_, err := r.admin.Admin().PauseWorkers(ctx, &pb.PauseWorkersRequest{Pool: w.Pool, Names: []string{w.Name}, Reason: removalReason})
		if client.Reason(err) == reason.NotFound {
			continue
		}
		if err != nil {
			return fmt.Errorf("pause worker %s: %w", w.Name, err)
		}
		r.PrintStatus("paused worker %s; if you stop here, `weir worker unpause %s %[1]s` undoes that", w.Name, w.Pool)
		drain := &health.DrainReporter{Env: r.Env, Cluster: r.patientAdmin, Pool: w.Pool, ConnectFile: r.dir.adminFile()}
		if err := drain.AwaitIdle(ctx, []string{w.Name}, 0); err != nil {
			return err
		}
	}
	return nil
}

func (r *hostRemoval) forgetWorkers(ctx context.Context) error {
	for _, w := range r.host.Workers {
		err := r.repeatWhileRefused(ctx, func() error {
			_, err := r.admin.Admin().ForgetWorker(ctx, &pb.ForgetWorkerRequest{Pool: w.Pool, Name: w.Name})
			return err
		})
		if err != nil {
			return fmt.Errorf("take worker %s off the list: %w", w.Name, err)
		}
		if w.Status != nil {
			r.PrintStatus("removed worker %s from pool %s", w.Name, w.Pool)
			r.warnOfEmptyPool(ctx, w.Pool)
		}
	}
	return nil
}

func (r *hostRemoval) warnOfEmptyPool(ctx context.Context, pool string) {
	list, err := r.admin.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: pool})
	if err == nil && len(list.Workers) == 0 {
		r.PrintStatus("warning: pool %s has no workers now, so its jobs wait", pool)
	}
}

func (r *hostRemoval) deleteMachineData(context.Context) (err error) {
	if !r.deletesData {
		return nil
	}
	m := r.machine
	var ofNode, ofWorker string
	if m.identity.Node != "" {
		ofNode, err = m.remote.DeleteNodeData()
	}
	if m.identity.Worker != "" && err == nil {
		ofWorker, err = m.remote.DeleteWorkerData()
	}
	for line := range strings.Lines(strings.TrimSpace(ofNode + "\n" + ofWorker)) {
		r.PrintStatus("%s: %s", m.login, ui.Clean(strings.TrimSpace(line)))
	}
	return m.describeError(err)
}

// updateOtherNodes deletes the removed node's address from the join setting of the remaining nodes,
// because that address may later be given to another machine.
func (r *hostRemoval) updateOtherNodes(ctx context.Context) error {
	if r.host.Node == nil || r.host.Node.Host == "" {
		// The machine was not a node, or neither the plan nor the cluster still has its address.
		return nil
	}
	list, err := r.admin.Members().ListMembers(ctx, &pb.ListMembersRequest{})
	if err != nil {
		return err
	}
	address := r.host.Node.Address()
	if slices.ContainsFunc(list.Members, func(m *pb.Member) bool { return m.Address == address }) {
		// A replacement node now has this address, so keep it.
		return nil
	}
	for _, h := range r.plan.ListHosts(list.Members, nil) {
		if h.Member == nil {
			continue
		}
		var peers []string
		for _, m := range list.Members {
			if m != h.Member {
				peers = append(peers, m.Address)
			}
		}
		r.PrintStatus("taking %s out of the configuration of node %s", ui.Clean(r.host.Node.Name), ui.Clean(h.Node.Name))
		if err := r.removeFromJoin(ctx, h, peers); err != nil {
			r.PrintStatus("warning: %v\n  Take %s out of join in its /etc/weir/node.yaml yourself; that needs no restart", err, ui.Clean(address))
		}
	}
	return nil
}

func (r *hostRemoval) removeFromJoin(ctx context.Context, h setup.Host, peers []string) (failures error) {
	logins := r.SSHUser.listLogins(r.plan, h)
	if i := slices.IndexFunc(r.machines, func(m *memberMachine) bool { return m.node != nil && m.node.Name == h.Node.Name }); i >= 0 {
		logins = []string{r.machines[i].login}
	}
	for _, login := range logins {
		m, err := r.openMachine(ctx, login)
		if err == nil {
			err = m.describeError(m.remote.RemoveFromJoin(r.pins, h.Node.Name, r.host.Node.Address(), peers))
		}
		if err == nil {
			return nil
		}
		failures = errors.Join(failures, err)
	}
	return failures
}

// updateDirectory removes the machine from the capability files and the plan. A node's certificate
// stays in the directory, because the file is needed to revoke it.
func (r *hostRemoval) updateDirectory(ctx context.Context) error {
	dir := r.dir
	plan := &r.plan
	for _, w := range r.host.Workers {
		plan.RemoveWorker(w.Pool, w.Name)
	}
	if r.host.Node == nil {
		return dir.savePlan(*plan)
	}
	list, err := r.admin.Members().ListMembers(ctx, &pb.ListMembersRequest{})
	if err != nil {
		return err
	}
	refreshCapabilities(ctx, r.Env, dir, *plan)
	plan.SetMembers(list.Members)
	plan.RemoveNode(r.host.Node.Name)
	if err := os.Remove(dir.nodeFile(*r.host.Node)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := dir.savePlan(*plan); err != nil {
		return err
	}
	if err := dir.writeKeysAndNodeFiles(*plan); err != nil {
		r.PrintStatus("warning: the files for `weir setup apply` in %s are out of date: %v", dir, err)
	}
	return nil
}
