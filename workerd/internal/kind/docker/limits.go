//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
)

// stepsGroup is the cgroup of all steps of Dockerfiles on this machine. It has the same name on all
// machines, because it is part of the cache key of a step.
const stepsGroup = "weir-dockerfiles"

// limitedEngine is an engine whose steps share one set of resource limits.
type limitedEngine struct {
	Engine
	group  string
	groups cgroup.Groups
	limits cgroup.Limits
}

// applyLimits wraps an engine that runs its steps on this machine in a limitedEngine.
func applyLimits(e Engine, group string, l cgroup.Limits) (Engine, error) {
	if l == (cgroup.Limits{}) {
		return e, nil
	}
	groups := cgroup.Here()
	if err := groups.Limit(group, l); err != nil {
		return nil, err
	}
	return limitedEngine{e, group, groups, l}, nil
}

// checkLimitsSupported refuses limits if BuildKit may be on another machine.
func checkLimitsSupported(addr string, l cgroup.Limits) error {
	if l == (cgroup.Limits{}) || strings.HasPrefix(addr, "unix://") {
		return nil
	}
	return fmt.Errorf("limit the steps of Dockerfiles: buildkitd at %s may be on another machine: "+
		"set the limits in its own configuration, and leave out --dockerfile-cpus, --dockerfile-memory and --dockerfile-pids", addr)
}

// Build implements Engine. If the kernel has killed a step at the memory limit, the error says so.
func (e limitedEngine) Build(ctx context.Context, r Request, out io.Writer) error {
	r.CgroupParent = e.group
	if e.limits.Memory == 0 {
		return e.Engine.Build(ctx, r, out)
	}
	stopWatching := e.groups.WatchLimit(e.group)
	err := e.Engine.Build(ctx, r, out)
	wasExhausted := stopWatching()
	if failure, ok := errors.AsType[*jobfault.Failure](err); ok && failure.ExitCode == 128+9 && wasExhausted {
		failure.MemoryKill = pb.MemoryKill_MEMORY_KILL_OWN_LIMIT
		failure.Text += fmt.Sprintf(
			" (killed: the steps of all Dockerfiles on this worker together reached their memory limit of %v)",
			bytesize.Size(e.limits.Memory))
	}
	return err
}

// refuseLimits refuses limits for Docker's daemon, because some of its versions ignore them.
func refuseLimits(l cgroup.Limits) error {
	if l == (cgroup.Limits{}) {
		return nil
	}
	return errors.New("limit the steps of Dockerfiles: Docker's daemon does not support these limits: " +
		"use --docker=buildkit, or leave out --dockerfile-cpus, --dockerfile-memory and --dockerfile-pids")
}
