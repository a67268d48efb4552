//go:build linux

package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// The engines that an operator can choose.
const (
	Auto        = "auto" // BuildKit if it answers, otherwise Docker
	UseBuildKit = "buildkit"
	UseDocker   = "docker"
)

// EngineConfig selects and locates the engine.
type EngineConfig struct {
	Kind         string
	BuildkitAddr string // "": DefaultBuildkitAddr
	BuildkitRoot string // "": DefaultBuildkitRoot
	Dir          string // for the logs of steps
	Runner       *supervise.Runner
	Limits       cgroup.Limits // for all steps together; BuildKit only
	group        string        // the cgroup with these limits; "": stepsGroup

	answerTimeout time.Duration // for short calls; 0: outage.AnswerTimeout
}

// Validate checks the kind of engine.
func (c EngineConfig) Validate() error {
	switch c.Kind {
	case Auto, UseBuildKit, UseDocker:
		return nil
	}
	return fmt.Errorf("unknown engine %q for Dockerfiles: use %s, %s or %s", c.Kind, Auto, UseBuildKit, UseDocker)
}

// Open finds the engine, which must be running. It also returns a description of the engine.
func Open(ctx context.Context, c EngineConfig) (e Engine, what string, err error) {
	if err := c.Validate(); err != nil {
		return nil, "", err
	}
	c.BuildkitAddr = cmp.Or(c.BuildkitAddr, DefaultBuildkitAddr)
	var buildkitErr error
	if c.Kind != UseDocker {
		if err := checkLimitsSupported(c.BuildkitAddr, c.Limits); err != nil {
			return nil, "", err
		}
		b, err := OpenBuildKit(ctx, c)
		if err == nil {
			e, err = applyLimits(b, cmp.Or(c.group, stepsGroup), c.Limits)
			return e, "BuildKit at " + c.BuildkitAddr, err
		}
		if c.Kind == UseBuildKit {
			return nil, "", err
		}
		buildkitErr = err
	}
	d, err := OpenProgram(ctx, c)
	if err == nil {
		err = refuseLimits(c.Limits)
	}
	onlyBuildKitMayStart := errors.Is(err, exec.ErrNotFound) && mayPass(buildkitErr)
	onlyDockerMayStart := errors.Is(buildkitErr, exec.ErrNotFound) && mayPass(err)
	if onlyBuildKitMayStart || onlyDockerMayStart {
		return nil, "", fmt.Errorf("%v\n%v", buildkitErr, err) // a restart can help: the installed engine may still start
	}
	if err != nil {
		return nil, "", errors.Join(buildkitErr, err)
	}
	return d, d.String(), nil
}

// mayPass reports whether err is an error that may go away without a change of the configuration.
func mayPass(err error) bool { return err != nil && !misconfig.Is(err) }
