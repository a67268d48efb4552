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

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/workerd/internal/container/cgroup"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// limiter limits the resources of each attempt's program with a cgroup.
type limiter struct {
	groups      cgroup.Groups
	prefix      string        // of the cgroups' names, since workers of one machine share a parent
	limits      cgroup.Limits // for each attempt
	unavailable error         // why cgroups cannot be used
	// partial is why some kinds of limit do not work, although the worker's own do.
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
	return f, nil
}

func (f *limiter) probeCgroups(workDir string) error {
	home, err := f.groups.Home()
	if err != nil {
		return err
	}
	sum := sha256.Sum256([]byte(workDir))
	f.prefix = filepath.Join("/", home, "weir-job-"+hex.EncodeToString(sum[:4])+"-")
	group := f.prefix + "0" // no lease has this number
	return errors.Join(f.groups.Sweep(f.prefix), f.groups.Limit(group, f.limits), f.groups.Remove(group))
}

// runWithLimits runs a command within the attempt's limits. outOfMemory reports that the command
// failed after the kernel had killed one of its processes at the memory limit.
func (a *attempt) runWithLimits(ctx context.Context, c supervise.Command, out io.Writer) (exit supervise.Exit, outOfMemory bool, err error) {
	f := a.limiter
	asked := cgroup.LimitsOf(a.Task.Spec)
	limits := asked.Within(f.limits)
	if limits == (cgroup.Limits{}) || f.unavailable != nil && asked == (cgroup.Limits{}) {
		exit, err = a.runner.Run(ctx, c, out)
		return exit, false, err
	}
	if f.unavailable != nil {
		return exit, false, fmt.Errorf("apply the job's resource limits: %w", f.unavailable)
	}
	c.Group = f.prefix + strconv.FormatUint(a.Task.Lease, 10)
	c.MemoryGroup = c.Group
	if err := f.groups.Limit(c.Group, limits); err != nil {
		return exit, false, err
	}
	defer func() {
		if err := f.groups.Remove(c.Group); err != nil {
			a.area.Log.Warn("could not remove a job's cgroup; the next start of the worker removes it", "job", a.Task.Job, "error", err)
		}
	}()
	exit, err = a.runner.Run(ctx, c, out)
	if err != nil || exit.Ok() || limits.Memory == 0 {
		return exit, false, err
	}
	kills, err := f.groups.Kills(c.Group)
	return exit, kills > 0, err
}

// whyUnavailable says why jobs cannot have limits of their own; nil if they can.
func (f *limiter) whyUnavailable() error { return cmp.Or(f.unavailable, f.partial) }
