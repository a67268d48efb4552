//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
)

// measureDockerfile measures warm Dockerfile jobs on large repositories, with buildkitd and, if it
// is installed, with Docker. The baseline is a fresh clone and a direct build on the same daemon.
func (b *bench) measureDockerfile(ctx context.Context) error {
	if err := checkPrerequisites("git", "runc", "buildkitd", "buildctl"); err != nil {
		return err
	}
	if err := b.measureEngine(ctx, b.startBuildKit); err != nil {
		return err
	}
	if checkPrerequisites("dockerd", "docker", "unshare") != nil || exec.CommandContext(ctx, "docker", "buildx", "version").Run() != nil {
		b.printNote("Docker is not measured: that needs dockerd, docker with buildx, and unshare")
		return nil
	}
	return b.measureEngine(ctx, b.startDocker)
}

// measureEngine starts a daemon and a cluster whose worker uses it, and measures warm builds on them.
func (b *bench) measureEngine(ctx context.Context, start func(context.Context) (*engineDaemon, error)) (err error) {
	daemon, err := start(ctx)
	if err != nil {
		return err
	}
	defer daemon.stop()
	flags := slices.Concat([]string{"--docker", daemon.name, "--slots", fmt.Sprint(matrixJobs)}, daemon.workerFlags)
	c, err := b.startGitClusterWithEnv(ctx, "dockerfile-"+daemon.name, daemon.workerEnv, flags...)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	rounds := b.fullOrQuick(3, 1) // single samples differ by more than the target allows
	if err := b.measureWarmBuilds(ctx, c, daemon, b.fullOrQuick(3_000, 30), rounds); err != nil {
		return err
	}
	return b.measureWarmBuilds(ctx, c, daemon, b.fullOrQuick(30_000, 300), rounds)
}
