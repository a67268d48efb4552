package fleet

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// A reclaim (weir setup reclaim) gives a cluster a new CA, which every worker's capability must trust. This
// file finds the workers over ssh. A worker is "left out" if it cannot be reached or updated. A "stranger" is
// a worker that the user does not recognize after a theft: the thief may have added it, so it gets no new
// keys.

// reclaimedWorker is a worker that ssh reaches.
type reclaimedWorker struct {
	*memberMachine
	settings setup.WorkerSettings
}

// findWorkers logs in to the workers and adds them to the plan. It also tries workers that are not
// connected to the cluster, because a worker that misses the new CA is locked out.
func (r *reclaimer) findWorkers(ctx context.Context) error {
	pools, err := r.client.Admin().ListPools(ctx, &pb.ListPoolsRequest{})
	if err != nil {
		return err
	}
	for _, p := range pools.Pools {
		r.pools = append(r.pools, p.Name)
	}
	// The plan was built from the nodes' settings, so its pool may not exist. Take one that does.
	if len(r.pools) > 0 && !slices.Contains(r.pools, r.plan.Pool) && !hasFile(r.dir.workerFile()) {
		r.plan.Pool = r.pools[0]
	}
	list, err := r.client.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{})
	if err != nil {
		return err
	}
	listed := slices.DeleteFunc(list.Workers, func(w *pb.Worker) bool { return slices.Contains(r.state.Strangers, workerKey(w)) })
	hosts := r.plan.ListHosts(nil, listed)
	for i := range hosts {
		hosts[i].Node = nil // The nodes have been found already.
		hosts[i].Workers = slices.DeleteFunc(hosts[i].Workers, func(w setup.HostWorker) bool { return w.Status == nil })
	}
	// Also look for workers on the nodes' machines, because such a worker's name need not match its
	// host.
	for _, n := range r.nodes {
		if n.identity.Worker != "" {
			r.Logins = append(r.Logins, n.login)
		}
	}
	r.findsOutdatedWorkers = true
	_, r.leftOut, err = r.logInToHosts(ctx, hosts)
	if err != nil {
		return err
	}
	r.readWorkers(ctx)
	if err := r.saveWorkers(listed); err != nil {
		return err
	}
	return r.writeNodeFiles()
}

// namesPlannedNode reports whether a capability has the address of one of the cluster's nodes.
func (c *openedCluster) namesPlannedNode(held capability.Capability) bool {
	return slices.ContainsFunc(held.Addrs(), func(address string) bool { return slices.Contains(c.plan.Addresses(), address) })
}

// recognizeOutdatedWorker identifies m as a worker of this cluster by the node addresses in its
// capability. Its CA pins may not match, because it may have missed an earlier change of the CA.
func (mt *maintenance) recognizeOutdatedWorker(m *memberMachine) {
	settings, err := m.remote.ReadWorkerSettings()
	if err != nil || !mt.namesPlannedNode(settings.Capability) {
		return // The caller reports that the machine is not a worker of this cluster.
	}
	if id, err := m.remote.ReadIdentity(settings.Capability.Pins()); err == nil {
		m.identity.Worker = id.Worker
		m.identity.Pool = id.Pool
	}
}

func (r *reclaimer) readWorkers(ctx context.Context) {
	for _, m := range r.machines {
		if m.worker == nil {
			continue
		}
		settings, err := m.remote.ReadWorkerSettings()
		mayBeLockedOut := !r.isStolen && !m.worker.Connected
		if err == nil && mayBeLockedOut && r.isRevoked(ctx, settings.Capability) {
			err = errors.New("its capability is revoked, and only --stolen hands out new ones")
		}
		if err != nil {
			r.leftOut = append(r.leftOut, m.describeError(err))
			continue
		}
		r.workers = append(r.workers, reclaimedWorker{m, settings})
		r.notePlannedWorker(m)
	}
}

// saveWorkers saves the plan and the list of workers that were not reached. weir setup renew reads
// that list to warn about the workers that it would lock out.
func (r *reclaimer) saveWorkers(listed []*pb.Worker) error {
	r.state.LeftOut = nil
	for _, w := range listed {
		if !slices.ContainsFunc(r.workers, func(reached reclaimedWorker) bool { return reached.worker == w }) {
			r.state.LeftOut = append(r.state.LeftOut, workerKey(w))
		}
	}
	return r.saveStateAndPlan()
}

func (r *reclaimer) saveStateAndPlan() error {
	// The plan's Teams holds only for pools without a mark.
	unmarked := slices.DeleteFunc(slices.Clone(r.workers), func(w reclaimedWorker) bool {
		_, isMarked := capfile.ReadTeamsMark(w.settings.Capability)
		return isMarked
	})
	lacksTeams := func(w reclaimedWorker) bool { return !w.settings.HasTeams }
	r.plan.Teams = len(unmarked) > 0 && !slices.ContainsFunc(unmarked, lacksTeams)
	return errors.Join(r.saveState(), r.dir.savePlan(r.plan))
}

// confirmWorkers asks whether to go on after a theft. The user may first name workers that the thief has added.
func (r *reclaimer) confirmWorkers() error {
	for len(r.workers) > 0 {
		var logins []string
		for _, w := range r.workers {
			logins = append(logins, ui.Clean(w.login))
		}
		r.AnnounceRisk("These workers get a new capability, and keep their builds. Check that all are yours: " + strings.Join(logins, ", "))
		if r.Yes {
			return nil
		}
		fmt.Fprint(r.Stderr, "Type one that is not yours to cut it off, or yes to go on: ")
		var answer string
		if _, err := fmt.Fscanln(r.Stdin, &answer); err != nil {
			fmt.Fprintln(r.Stderr)
			return r.reportRefusal()
		}
		if answer == "yes" {
			return nil
		}
		at := slices.IndexFunc(r.workers, func(w reclaimedWorker) bool { return w.login == answer || setup.WorkerNameFor(w.login) == answer })
		if at < 0 {
			return r.reportRefusal()
		}
		if err := r.dropStranger(at); err != nil {
			return err
		}
	}
	return r.askToGoOn()
}

// dropStranger excludes r.workers[at], which the user does not recognize, from getting new keys, in
// this run and in later runs.
func (r *reclaimer) dropStranger(at int) error {
	w := r.workers[at].worker
	r.workers = slices.Delete(r.workers, at, at+1)
	r.plan.Workers = slices.DeleteFunc(r.plan.Workers, func(p setup.PlannedWorker) bool { return p.Name == w.Name && p.Pool == w.Pool })
	r.state.Strangers = append(r.state.Strangers, workerKey(w))
	// Have the pool's new capability replaced, because an interrupted run may already have given it
	// to this worker.
	delete(r.state.Made, filepath.Base(r.dir.findPoolFile(r.plan, w.Pool)))
	r.PrintStatus("%s gets no new capability", nameWorker(w))
	return r.saveStateAndPlan()
}

// forgetStrangers removes the workers that the user does not recognize from the cluster's list, so
// that a later reclaim does not offer them new keys. It retries, because the cluster refuses to
// forget a worker until the revocation has closed its connection.
func (r *reclaimer) forgetStrangers(ctx context.Context) error {
	const maxWait = 15 * time.Second
	deadline := time.Now().Add(maxWait)
	for _, key := range r.state.Strangers {
		pool, name, _ := strings.Cut(key, "/")
		err := cmdenv.PollUntil(ctx, machinePollInterval, func() (bool, error) {
			_, err := r.client.Admin().ForgetWorker(ctx, &pb.ForgetWorkerRequest{Pool: pool, Name: name})
			if client.Refused(err) && client.Reason(err) != reason.NotFound && time.Now().Before(deadline) {
				return false, nil
			}
			return true, err
		})
		if err != nil && client.Reason(err) != reason.NotFound {
			r.PrintWrapped("warning: worker %s is cut off, but still listed, so a later --stolen would offer it new keys: "+
				"run `weir worker forget %s %s --connect %s`",
				ui.Clean(key), ui.Clean(pool), ui.Clean(name), r.dir.adminFile())
			continue
		}
		r.PrintStatus("worker %s is cut off, and no longer listed", ui.Clean(key))
	}
	return ctx.Err()
}

// reportLeftOut returns an error that lists the workers that were not reached, or nil if there are
// none. It is called after all other steps have succeeded.
func (r *reclaimer) reportLeftOut() error {
	if len(r.leftOut) == 0 {
		return nil
	}
	heading := "these workers have not got the new CA:"
	advice := r.dir.adviseOnLeftOutWorkers()
	if r.isStolen { // Do not advise a rerun, because it would revoke the clients' capabilities again.
		heading = "the thief is shut out, but so are these workers:"
		advice = r.dir.adviseOnCopyingPoolFile()
	}
	return cmdenv.WithExitCode(cmdenv.ExitInternal, fmt.Errorf("%s\n%s", listErrors(heading, r.leftOut), advice))
}

// describeLeftOutWorkers returns a message that names the workers to which weir setup reclaim has
// not given the new CA, or "" if there are none.
func (d clusterDir) describeLeftOutWorkers() (string, error) {
	state, err := d.readReclaimState()
	if err != nil || len(state.LeftOut) == 0 {
		return "", err
	}
	return "`weir setup reclaim` has not given the new CA to " + ui.Count(len(state.LeftOut), "worker", "workers") +
		": " + ui.Clean(ui.AbbreviateNames(state.LeftOut)), nil
}

func (d clusterDir) adviseOnLeftOutWorkers() string {
	return "Run `weir setup reclaim` again when ssh reaches them; --login gives another name, and --ssh-user another user. " +
		"Or do it by hand:\n" +
		d.adviseOnCopyingPoolFile()
}

func (d clusterDir) adviseOnCopyingPoolFile() string {
	return fmt.Sprintf("Copy the pool's capability from %s to /etc/weir/worker.cap on each, and restart weir-worker.\n"+
		"If one is gone for good, run `weir worker forget POOL NAME --connect %s`", d, d.adminFile())
}
