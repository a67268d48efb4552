//go:build linux

package command

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// limiter limits the resources of each attempt's program with a cgroup.
type limiter struct {
	groups      cgroup.Groups
	prefix      string        // of the cgroups' names; unique, since the workers of one machine share a parent group
	ownGroup    string        // the cgroup to which the worker's memory is charged; "": unknown
	limits      cgroup.Limits // for each attempt
	unavailable error         // why cgroups cannot be used
	// partial is why some kinds of limit do not work, although the limits that the worker is
	// configured with do.
	partial error
}

// openLimiter removes the cgroups that an earlier worker left, and checks whether cgroups work.
func openLimiter(workDir string, l cgroup.Limits, log hclog.Logger) (*limiter, error) {
	f := &limiter{groups: cgroup.Here(), limits: l, unavailable: errors.New("this worker is not root")}
	root := os.Geteuid() == 0
	if root {
		f.unavailable = f.probeCgroups(workDir)
	}
	if f.unavailable != nil && (l.CPUs > 0 || l.Memory > 0) {
		return nil, misconfig.Errorf("limit the processors and memory of jobs (--step-cpus, --step-memory): %w", f.unavailable)
	}
	if f.unavailable != nil && root {
		log.Warn("the number of processes of a job is not limited", "why", f.unavailable)
	}
	if f.unavailable == nil {
		f.partial = cgroup.TryLimits(f.groups, f.prefix+"0")
	}
	f.ownGroup, _ = f.groups.OwnMemoryGroup() // Do this last, since probeCgroups may move the worker to another group.
	return f, nil
}

func (lim *limiter) probeCgroups(workDir string) error {
	home, err := lim.groups.Home()
	if err != nil {
		return err
	}
	sum := sha256.Sum256([]byte(workDir))
	lim.prefix = filepath.Join("/", home, "weir-job-"+hex.EncodeToString(sum[:4])+"-")
	group := lim.prefix + "0" // no lease has this number
	return errors.Join(lim.groups.Sweep(lim.prefix), lim.groups.Limit(group, lim.limits), lim.groups.Remove(group))
}

// runWithLimits runs a command within the attempt's limits.
func (a *attempt) runWithLimits(ctx context.Context, c supervise.Command, out io.Writer) (exit supervise.Exit, kill memoryKill, err error) {
	f := a.limiter
	asked := cgroup.LimitsOf(a.Task.Spec)
	limits := asked.Within(f.limits)
	c.OOMScore = &supervise.OOMScore{Value: oomscore.ForJob(a.Task.MemoryReserved && asked.Memory > 0)}
	sharedKills := f.countSharedKills()
	if limits == (cgroup.Limits{}) || (f.unavailable != nil && asked == (cgroup.Limits{})) {
		exit, err = a.runner.Run(ctx, c, out)
		return exit, f.findSharedKill(exit, sharedKills), err
	}
	if f.unavailable != nil {
		return exit, kill, fmt.Errorf("apply the job's resource limits: %w", f.unavailable)
	}
	c.Group = f.prefix + strconv.FormatUint(a.Task.Lease, 10)
	c.MemoryGroup = c.Group
	if err := f.groups.Limit(c.Group, limits); err != nil {
		return exit, kill, err
	}
	defer func() {
		if err := f.groups.Remove(c.Group); err != nil {
			a.area.Log.Warn("could not remove a job's cgroup; the next start of the worker removes it", "job", a.Task.Job, "error", err)
		}
	}()
	stopWatching := cgroup.WatchKills(f.groups, c.Group, limits.Memory)
	exit, err = a.runner.Run(ctx, c, out)
	cause, unknown := stopWatching()
	switch {
	case err != nil:
		return exit, kill, err
	case unknown != nil && limits.Memory == 0: // The group has no memory controller, so use the worker's own group.
		return exit, f.findSharedKill(exit, sharedKills), nil
	case unknown != nil: // The result stands even if the kills could not be counted.
		return exit, kill, nil
	case cause == pb.MemoryKill_MEMORY_KILL_OWN_LIMIT:
		// Record the limit as the peak memory use, since sampling may have missed the peak.
		c.Meter.AddCommand(limits.Memory, 0)
	}
	return exit, memoryKill{cause: cause}, nil
}

// countSharedKills returns how many processes the kernel has killed in the worker's own cgroup. A
// program's memory is charged to that cgroup if the program has no memory cgroup of its own.
func (lim *limiter) countSharedKills() int64 {
	if lim.ownGroup == "" {
		return 0
	}
	kills, _ := lim.groups.Kills(lim.ownGroup) // on error the count is 0, so no kill is noticed
	return kills
}

// findSharedKill reports whether the kernel killed a process in the worker's own cgroup while a
// program ran. before is the result of countSharedKills from before the program started.
func (lim *limiter) findSharedKill(exit supervise.Exit, before int64) memoryKill {
	switch {
	case lim.countSharedKills() <= before:
		return memoryKill{}
	case exit.Signal == syscall.SIGKILL || exit.Code == 128+int(syscall.SIGKILL):
		return memoryKill{cause: pb.MemoryKill_MEMORY_KILL_MACHINE}
	}
	return memoryKill{isPossible: true}
}

// whyUnavailable says why jobs cannot have limits of their own; nil if they can.
func (lim *limiter) whyUnavailable() error { return cmp.Or(lim.unavailable, lim.partial) }
