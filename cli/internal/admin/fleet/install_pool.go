package fleet

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// findPoolFile returns the path of the capability file for a pool's workers. For the plan's pool,
// that is worker.cap. For another pool, it is any file in the directory that has such a capability,
// or else worker-POOL.cap, which does not exist yet.
func (d clusterDir) findPoolFile(plan setup.Plan, pool string) string {
	if pool == plan.Pool {
		return d.workerFile()
	}
	own := d.joinPath("worker-" + pool + ".cap")
	for _, file := range slices.Concat([]string{own}, d.listCapabilityFiles()) {
		if c, err := capability.Load(file); err == nil && c.Param(capability.ParamKind) == "worker" && c.Param(capability.ParamPool) == pool {
			return file
		}
	}
	return own
}

func (d clusterDir) listCapabilityFiles() (files []string) {
	entries, _ := os.ReadDir(string(d)) // The directory is readable, because its plan has just been read.
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".cap" {
			files = append(files, d.joinPath(e.Name()))
		}
	}
	return files
}

// refreshCapabilities writes the current node addresses into the capability files that weir setup
// has created. That includes the files of pools that have no workers at present.
func refreshCapabilities(ctx context.Context, e *cmdenv.Env, d clusterDir, plan setup.Plan) {
	files := []string{d.adminFile(), d.joinPath(DefaultClient + ".cap"), d.workerFile(), d.backupFile()}
	files = append(files, tlsdir.GlobIn(string(d), "worker-*.cap")...)
	for _, w := range plan.Workers {
		files = append(files, d.findPoolFile(plan, w.Pool))
	}
	slices.Sort(files)
	for _, file := range slices.Compact(files) {
		if !hasFile(file) {
			continue
		}
		switch err := (capfile.RefreshOptions{}).RefreshFile(ctx, e, file); {
		case client.Reason(err) == reason.Unauthenticated:
			e.PrintStatus("skipped %s, which was revoked, or whose pool or client was deleted", file)
		case err != nil:
			e.PrintStatus("warning: %s", cmdenv.ErrorMessage(err))
		}
	}
	e.PrintStatus("run `weir cap refresh` on your other capability files too")
}

// choosePool sets the pool of the named workers in an existing cluster. It uses --pool if that was
// given. Otherwise it uses the pool that the plan records for all these workers, or, if they
// differ, the cluster's first pool.
func (in *installer) choosePool(isGiven bool) error {
	if !isGiven {
		var pools []string
		for _, login := range in.Workers {
			pool := in.plan.Pool
			hasLogin := func(w setup.PlannedWorker) bool { return w.Login == login || in.SSHUser.replaceIn(w.Login) == login }
			if i := slices.IndexFunc(in.plan.Workers, hasLogin); i >= 0 {
				pool = in.plan.Workers[i].Pool
			}
			pools = append(pools, pool)
		}
		in.Pool = in.plan.Pool
		if len(slices.Compact(pools)) == 1 {
			in.Pool = pools[0]
		}
	}
	switch {
	case in.Pool == in.plan.Pool:
		return nil
	case len(in.Workers) == 0:
		return fmt.Errorf("the cluster of %s began with pool %s: "+
			"name workers for pool %s with --worker, or a new directory with --dir", in.dir, in.plan.Pool, in.Pool)
	case !hasFile(in.dir.adminFile()):
		return fmt.Errorf("the cluster of %s is not finished, so it cannot get pool %s: first run the command with --pool %s",
			in.dir, in.Pool, in.plan.Pool)
	}
	return fsm.ValidateName("pool", in.Pool)
}

func (in *installer) isPoolListed() bool {
	return slices.ContainsFunc(in.listedPools, func(p *pb.Pool) bool { return p.Name == in.Pool })
}

// describeNewPool returns a warning for the user to confirm if this run would create an additional
// pool, because the name may be a typo. Otherwise it returns "".
func (in *installer) describeNewPool() string {
	if len(in.listedPools) == 0 || in.isPoolListed() || hasFile(in.dir.findPoolFile(in.plan, in.Pool)) {
		return ""
	}
	var names []string
	for _, p := range in.listedPools {
		names = append(names, ui.Clean(p.Name))
	}
	return fmt.Sprintf("This creates the new pool %s. So far the cluster has: %s.", in.Pool, ui.AbbreviateNames(names))
}

// refuseRevokedPoolFile returns an error if the cluster no longer accepts the capability that the
// workers would get, for example because its pool was deleted.
func (in *installer) refuseRevokedPoolFile(ctx context.Context, c capability.Capability, machines []*sshMachine) error {
	isNeeded := in.Pool != in.plan.Pool || slices.ContainsFunc(machines, (*sshMachine).becomesWorker)
	if !isNeeded || len(in.members) == 0 || c.Param(capability.ParamPending) != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, health.StopCheckTimeout)
	defer cancel()
	_, err := capfile.RefreshOptions{}.ListMembers(ctx, in.Env, c)
	switch file := in.dir.findPoolFile(in.plan, in.Pool); {
	case client.Reason(err) != reason.Unauthenticated:
		return nil
	case in.isPoolListed():
		return fmt.Errorf("%s was revoked: replace it with a capability that the workers of pool %s use now", file, in.Pool)
	case in.Pool == in.plan.Pool:
		return fmt.Errorf("pool %s was deleted, so %s no longer works: "+
			"name another pool with --pool, or delete that file and run `weir pool create %[1]s --worker-cap %[2]s`", in.Pool, file)
	default:
		return fmt.Errorf("pool %s was deleted, so %s no longer works: to create the pool again, delete that file first", in.Pool, file)
	}
}

// loadPoolCapability returns the capability for the named workers. For a new pool it creates a
// capability, but does not save it.
func (in *installer) loadPoolCapability() (capability.Capability, error) {
	file := in.dir.findPoolFile(in.plan, in.Pool)
	if hasFile(file) || in.Pool == in.plan.Pool {
		return capability.Load(file)
	}
	if in.isPoolListed() {
		return capability.Capability{}, fmt.Errorf("pool %s exists, but %s has no capability for its workers: "+
			"copy /etc/weir/worker.cap from one of them to %s", in.Pool, in.dir, file)
	}
	if len(in.listedPools) == 0 {
		return capability.Capability{}, fmt.Errorf("the cluster does not list its pools, so it cannot get pool %s: see `weir status`", in.Pool)
	}
	plan := in.plan
	plan.Pool = in.Pool
	return newPendingCapability(plan, in.pins...)
}

// savePoolCapability saves a new pool's capability before the pool is created in the cluster, so
// that a rerun after a failure uses the same capability. That rerun may still change the mark for teams.
func (in *installer) savePoolCapability() error {
	file := in.dir.findPoolFile(in.plan, in.Pool)
	if !hasFile(file) {
		c, err := in.loadPoolCapability()
		if err != nil {
			return err
		}
		if err := c.Save(file); err != nil {
			return err
		}
	}
	_, err := in.Teams.markNewPoolFile(file)
	return err
}
