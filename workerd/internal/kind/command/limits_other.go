//go:build !linux

package command

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// limiter enforces no limits on this system, because they need the cgroups of Linux.
type limiter struct{}

func openLimiter(_ string, l cgroup.Limits, _ hclog.Logger) (*limiter, error) {
	f := &limiter{}
	if l != (cgroup.Limits{}) {
		return nil, misconfig.Errorf("limit jobs (--step-cpus, --step-memory, --step-pids): %w", f.whyUnavailable())
	}
	return f, nil
}

func (*limiter) whyUnavailable() error { return errors.New("limits need the cgroups of Linux") }

func (a *attempt) runWithLimits(ctx context.Context, c supervise.Command, out io.Writer) (exit supervise.Exit, kill memoryKill, err error) {
	if cgroup.LimitsOf(a.Task.Spec) != (cgroup.Limits{}) {
		return exit, kill, fmt.Errorf("apply the job's resource limits: %w", a.limiter.whyUnavailable())
	}
	exit, err = a.runner.Run(ctx, c, out)
	return exit, kill, err
}
