package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// These are the checks with which weir setup upgrade begins. To "stage" the new weir means to copy it to a
// temporary directory on a machine, where it can be run but no service uses it. A node that cannot be reached
// stops the upgrade. A worker that cannot be reached is "left out": the upgrade goes on, and reports it at the
// end.

// leaderTimeout is how long an upgrade waits for a leader. After that it continues without one, to
// look for nodes that an earlier upgrade has broken.
const leaderTimeout = 30 * time.Second

// checkCluster logs in to all machines, copies the new weir to them, and looks for problems that
// would prevent the upgrade. It installs and restarts nothing.
func (u *upgrader) checkCluster(ctx context.Context) error {
	hosts, err := u.surveyCluster(ctx)
	if err != nil {
		return err
	}
	if err := checkClusterReleases(u.before); err != nil {
		return cmdenv.UsageError("%w\nNothing has been changed", err)
	}
	if err := u.readUnverified(); err != nil {
		return cmdenv.UsageError("%w", err)
	}
	u.needsNoLogin = u.findGoneWorkers()
	missingNodes, missingWorkers, err := u.logInToHosts(ctx, hosts)
	if err != nil {
		return err
	}
	u.leaveOutGoneWorkers()
	if len(u.copies) > 0 {
		return cmdenv.UsageError("%w\nNothing has been changed. Fix this and run the command again", errors.Join(u.copies...))
	}
	u.leftOut = append(u.leftOut, missingWorkers...)
	if len(missingNodes) > 0 {
		return cmdenv.UsageError("%s\nNothing has been changed.\n%s",
			listErrors("an upgrade needs all nodes:", slices.Concat(missingNodes, missingWorkers)), u.adviseOnRepeat())
	}
	if err := u.lockUnlessDryRun(ctx); err != nil {
		return err
	}
	u.PrintStatus("checking %s", ui.Count(len(u.machines), "machine", "machines"))
	for _, check := range []func() error{
		u.stageOnMachines,
		u.checkOneRelease,
		u.checkNoneVanished,
		u.checkFeatureLevel,
		u.checkCertificates,
		u.checkConfigs,
	} {
		if err := check(); err != nil {
			return cmdenv.UsageError("%w\nNothing has been changed", err)
		}
	}
	// Without a leader, an upgrade helps only if it can start nodes that are down.
	if !u.before.Quorum && !slices.ContainsFunc(u.nodes, u.isNodeDown) {
		return cmdenv.WithExitCode(cmdenv.ExitUnreachable,
			errors.New("the nodes run, but no leader answers: `weir status` says what to do. Nothing has been changed"))
	}
	return nil
}

// surveyCluster records the cluster's status in u.before, and returns the cluster's machines.
// Without a leader the workers cannot be listed, so it returns only the nodes.
func (u *upgrader) surveyCluster(ctx context.Context) (hosts []setup.Host, err error) {
	timed, cancel := context.WithTimeout(ctx, min(u.Wait, leaderTimeout))
	defer cancel()
	list, listErr := u.admin.Admin().ListWorkers(timed, &pb.ListWorkersRequest{})
	if listErr != nil && timed.Err() == nil && cmdenv.ExitCode(listErr) != cmdenv.ExitUnreachable {
		return nil, listErr
	}
	if u.before, err = health.StatusOfNodes(ctx, u.Env, u.admin); err != nil {
		return nil, err
	}
	u.before.Quorum = listErr == nil
	u.before.Workers = list.GetWorkers()
	if !u.before.Quorum {
		u.leaveOut(errors.New("all workers, because no leader could list them"))
	}
	for _, planned := range u.plan.Workers {
		isListed := func(w *pb.Worker) bool { return w.Pool == planned.Pool && w.Name == planned.Name }
		if u.before.Quorum && !slices.ContainsFunc(u.before.Workers, isListed) {
			u.leaveOut(fmt.Errorf("worker %s/%s is in the plan, but the cluster does not list it", planned.Pool, planned.Name))
			u.hasMissing = true
		}
	}
	return u.listClusterHosts(health.MembersOf(u.before.Nodes), u.before.Workers), nil
}

func (u *upgrader) lockUnlessDryRun(ctx context.Context) error {
	if u.IsDryRun {
		return nil
	}
	if err := u.lockNodes(ctx); err != nil {
		return err
	}
	// Read the status again, because another upgrade may have raised the feature level before this
	// run got the locks.
	now, err := health.StatusOfNodes(ctx, u.Env, u.admin)
	u.before.Nodes = now.GetNodes()
	return err
}

// stageOnMachines copies the new weir to all machines, and fills u.nodes and u.workers.
func (u *upgrader) stageOnMachines() error {
	machines := make([]*upgradeMachine, len(u.machines))
	errs := make([]error, len(u.machines))
	var staging errgroup.Group
	staging.SetLimit(maxParallelMachines)
	for i, m := range u.machines {
		machines[i] = &upgradeMachine{memberMachine: m}
		staging.Go(func() error {
			errs[i] = m.describeError(u.stageOnMachine(machines[i]))
			return nil
		})
	}
	_ = staging.Wait() // The goroutines report their errors in errs.
	for _, m := range machines {
		for _, v := range m.services {
			if v.unit == setup.NodeService {
				u.nodes = append(u.nodes, v)
			} else {
				u.workers = append(u.workers, v)
			}
		}
	}
	return errors.Join(errs...)
}

func (u *upgrader) stageOnMachine(m *upgradeMachine) (err error) {
	if err := u.findServices(m); err != nil || len(m.services) == 0 {
		return err
	}
	var programs []string
	for _, v := range m.services {
		programs = append(programs, v.found.Program)
	}
	if m.staged, err = m.remote.StageUpgrade(u.Packages, programs); err != nil {
		return err
	}
	if m.staged.IsPathHidden {
		u.PrintStatus("warning: %s: %s hides the package's program from your shell, and stays as it is: delete it", m.login, setup.PlainProgram)
	}
	m.wasInstalled, err = m.remote.IsUpgradeInstalled(m.staged)
	m.isInstalled = m.wasInstalled
	return err
}

// checkConfigs returns an error if the new weir rejects the configuration of any service that must
// be restarted.
func (u *upgrader) checkConfigs() error {
	services := slices.DeleteFunc(slices.Concat(u.nodes, u.workers), func(v *memberService) bool { return !v.needsRestart() })
	errs := make([]error, len(services))
	var checking errgroup.Group
	checking.SetLimit(maxParallelMachines)
	for i, v := range services {
		checking.Go(func() error {
			errs[i] = v.describeError(u.checkConfig(v))
			return nil
		})
	}
	_ = checking.Wait() // The goroutines report their errors in errs.
	return errors.Join(errs...)
}

// checkConfig has the new weir check a service's configuration. For a worker that is already down,
// a failure is only a warning, because the upgrade cannot make matters worse.
func (u *upgrader) checkConfig(v *memberService) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	warning, err := v.remote.CheckStagedConfig(v.unit, v.found)
	if err != nil && v.unit == setup.WorkerService && v.found.PID == 0 { // PID 0: the service has no process
		warning = err.Error()
		err = nil
	}
	if warning != "" {
		u.PrintStatus("warning: %v", v.describeError(errors.New(warning)))
	}
	return err
}

// findServices reads the state of a machine's node and worker, in this order.
func (u *upgrader) findServices(m *upgradeMachine) (err error) {
	var services []*memberService
	if m.node != nil {
		services = append(services, &memberService{upgradeMachine: m, unit: setup.NodeService, title: "node " + m.node.Name})
	}
	if m.worker != nil {
		services = append(services, &memberService{upgradeMachine: m, unit: setup.WorkerService, title: nameWorker(m.worker)})
	}
	for _, v := range services {
		if v.found, err = v.readProcess(); err != nil {
			return err
		}
		if v.found.HasKnownProgram() {
			m.services = append(m.services, v)
			continue
		}
		err := fmt.Errorf("%s is not run by a service %s that starts %s or %s: upgrade it by hand",
			v.title, v.unit.Unit, setup.PackagedProgram, setup.PlainProgram)
		if v.found.Program != "" {
			err = fmt.Errorf("%s starts %s, directly or through a link, and weir replaces only %s or %s: upgrade it by hand",
				v.title, v.found.Program, setup.PackagedProgram, setup.PlainProgram)
		}
		if v.unit == setup.NodeService {
			return err
		}
		u.leaveOut(err)
	}
	return nil
}

// checkOneRelease sets u.target. It returns an error if the machines would get different versions.
func (u *upgrader) checkOneRelease() error {
	first := u.nodes[0]
	u.target = first.staged.New
	for _, v := range slices.Concat(u.nodes, u.workers) {
		if version := v.staged.New.Version; version != u.target.Version {
			return fmt.Errorf("%s would get %s, but %s would get %s: give packages of one release, "+
				"and run the weir of that release if a machine has neither apt-get nor dnf",
				first.login, ui.Clean(u.target.Version), v.login, ui.Clean(version))
		}
	}
	return nil
}

// checkFeatureLevel sets u.targetLevel. It returns an error if the new weir is too old for the
// cluster's feature level, and so could not read its state.
func (u *upgrader) checkFeatureLevel() (err error) {
	if u.targetLevel, err = u.nodes[0].remote.ReadStagedLevel(); err != nil {
		return err
	}
	if agreed := findAgreedLevel(u.before); agreed > u.targetLevel {
		return fmt.Errorf("the cluster uses feature level %d, and %s knows only %d: "+
			"only a snapshot leads back to that release, as docs/operate/upgrade.md says",
			agreed, ui.Clean(u.target.Release()), u.targetLevel)
	}
	return nil
}

// findAgreedLevel returns the feature level that the cluster uses, or 0 if no node answers.
func findAgreedLevel(all *pb.StatusOfNodes) (level uint32) {
	for _, n := range all.GetNodes() {
		level = max(level, n.Status.GetAgreedLevel())
	}
	return level
}

// checkCertificates adds the nodes whose certificates expire soon to u.renewals. If such a
// certificate cannot be renewed, that is reported but does not stop the upgrade.
func (u *upgrader) checkCertificates() error {
	var machines []*memberMachine
	for _, v := range u.nodes {
		machines = append(machines, v.memberMachine)
	}
	all, err := u.readCertificatesOf(machines)
	if err != nil {
		return err
	}
	for i, v := range u.nodes {
		old := all[i].old
		if all[i].isRevoked {
			return v.describeError(all[i].explainRevocation())
		}
		left := old.Certificate.NotAfter.Sub(u.Now())
		if left <= 0 {
			return fmt.Errorf("the certificate of %s expired on %s: run `weir setup renew` first", v.title, formatEnd(old.Certificate))
		}
		if left > renewalMargin {
			continue
		}
		if err := u.planRenewal(all[i]); err != nil {
			u.leaveOut(fmt.Errorf("the certificate of %s, which ends on %s: %w", v.title, formatEnd(old.Certificate), err))
		}
	}
	return nil
}

func (u *upgrader) planRenewal(r renewal) (err error) {
	if u.ca == nil {
		if u.ca, err = u.loadRenewingCA(); err != nil {
			return err
		}
	}
	if r.changesCA(u.ca) {
		return errors.New("a rotation of the CA is under way: finish it with `weir setup renew`")
	}
	if err := r.checkAccepts(u.ca); err != nil {
		return err
	}
	u.renewals = append(u.renewals, r)
	return nil
}
