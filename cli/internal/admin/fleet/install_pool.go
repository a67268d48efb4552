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
func (s *installer) choosePool(isGiven bool) error {
	if !isGiven {
		var pools []string
		for _, login := range s.Workers {
			pool := s.plan.Pool
			hasLogin := func(w setup.PlannedWorker) bool { return w.Login == login || s.SSHUser.replaceIn(w.Login) == login }
			if i := slices.IndexFunc(s.plan.Workers, hasLogin); i >= 0 {
				pool = s.plan.Workers[i].Pool
			}
			pools = append(pools, pool)
		}
		s.Pool = s.plan.Pool
		if len(slices.Compact(pools)) == 1 {
			s.Pool = pools[0]
		}
	}
	switch {
	case s.Pool == s.plan.Pool:
		return nil
	case len(s.Workers) == 0:
		return fmt.Errorf("the cluster of %s began with pool %s: "+
			"name workers for pool %s with --worker, or a new directory with --dir", s.dir, s.plan.Pool, s.Pool)
	case !hasFile(s.dir.adminFile()):
		return fmt.Errorf("the cluster of %s is not finished, so it cannot get pool %s: first run the command with --pool %s", s.dir, s.Pool, s.plan.Pool)
	}
	return fsm.ValidateName("pool", s.Pool)
}

func (s *installer) isPoolListed() bool {
	return slices.ContainsFunc(s.listedPools, func(p *pb.Pool) bool { return p.Name == s.Pool })
}

// describeNewPool returns a warning for the user to confirm if this run would create an additional
// pool, because the name may be a typo. Otherwise it returns "".
func (s *installer) describeNewPool() string {
	if len(s.listedPools) == 0 || s.isPoolListed() || hasFile(s.dir.findPoolFile(s.plan, s.Pool)) {
		return ""
	}
	var names []string
	for _, p := range s.listedPools {
		names = append(names, ui.Clean(p.Name))
	}
	return fmt.Sprintf("This creates the new pool %s. So far the cluster has: %s.", s.Pool, ui.AbbreviateNames(names))
}

// refuseRevokedPoolFile returns an error if the cluster no longer accepts the capability that the
// workers would get, for example because its pool was deleted.
func (s *installer) refuseRevokedPoolFile(ctx context.Context, c capability.Capability, machines []*sshMachine) error {
	isNeeded := s.Pool != s.plan.Pool || slices.ContainsFunc(machines, (*sshMachine).becomesWorker)
	if !isNeeded || len(s.members) == 0 || c.Param(capability.ParamPending) != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, health.StopCheckTimeout)
	defer cancel()
	_, err := capfile.RefreshOptions{}.ListMembers(ctx, s.Env, c)
	switch file := s.dir.findPoolFile(s.plan, s.Pool); {
	case client.Reason(err) != reason.Unauthenticated:
		return nil
	case s.isPoolListed():
		return fmt.Errorf("%s was revoked: replace it with a capability that the workers of pool %s use now", file, s.Pool)
	case s.Pool == s.plan.Pool:
		return fmt.Errorf("pool %s was deleted, so %s no longer works: "+
			"name another pool with --pool, or delete that file and run `weir pool create %[1]s --worker-cap %[2]s`", s.Pool, file)
	default:
		return fmt.Errorf("pool %s was deleted, so %s no longer works: to create the pool again, delete that file first", s.Pool, file)
	}
}

// loadPoolCapability returns the capability for the named workers. For a new pool it creates a
// capability, but does not save it.
func (s *installer) loadPoolCapability() (capability.Capability, error) {
	file := s.dir.findPoolFile(s.plan, s.Pool)
	if hasFile(file) || s.Pool == s.plan.Pool {
		return capability.Load(file)
	}
	if s.isPoolListed() {
		return capability.Capability{}, fmt.Errorf("pool %s exists, but %s has no capability for its workers: "+
			"copy /etc/weir/worker.cap from one of them to %s", s.Pool, s.dir, file)
	}
	if len(s.listedPools) == 0 {
		return capability.Capability{}, fmt.Errorf("the cluster does not list its pools, so it cannot get pool %s: see `weir status`", s.Pool)
	}
	plan := s.plan
	plan.Pool = s.Pool
	return newPendingCapability(plan, s.pins...)
}

// savePoolCapability saves a new pool's capability before the pool is created in the cluster, so
// that a rerun after a failure uses the same capability.
func (s *installer) savePoolCapability() error {
	file := s.dir.findPoolFile(s.plan, s.Pool)
	if hasFile(file) {
		return nil
	}
	c, err := s.loadPoolCapability()
	if err != nil {
		return err
	}
	return c.Save(file)
}
