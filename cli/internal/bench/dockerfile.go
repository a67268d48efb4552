//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// measureDockerfile measures cached Dockerfile jobs on a large repository. The limit is buildctl on
// the same daemon, first with a fresh checkout and then with a kept one.
func (b *bench) measureDockerfile(ctx context.Context) (err error) {
	if err := checkPrerequisites("git", "runc", "buildkitd", "buildctl"); err != nil {
		return err
	}
	daemon, err := b.startBuildKit(ctx)
	if err != nil {
		return err
	}
	defer daemon.stop()
	c, err := b.startGitCluster(ctx, "dockerfile", "--docker", "buildkit", "--buildkit-addr", daemon.address, "--buildkit-root", daemon.root)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	repo, err := c.server.generateRepository(ctx, "large", b.largeRepository(), dockerfileFiles...)
	if err != nil {
		return err
	}
	dir := filepath.Join(c.Dir, "by-hand")
	got, limit, err := b.compareJobs(ctx, c, dockerfileSpec(repo), func() error { return os.RemoveAll(dir) }, func() error {
		if _, err := runGit(ctx, c.Dir, "clone", "--quiet", repo.dir, dir); err != nil {
			return err
		}
		return daemon.buildDirectory(ctx, dir)
	})
	if err != nil {
		return err
	}
	b.printFullSizeFigure(atMostOf("cached Dockerfile", got, limit, 1.2, "limit: git clone from a local path, and buildctl"))
	for _, files := range []int{b.fullOrQuick(3_000, 30), b.fullOrQuick(30_000, 300)} {
		if err := b.compareWithKeptCheckout(ctx, c, daemon, files); err != nil {
			return err
		}
	}
	return nil
}

// buildKitDaemon is a buildkitd that shares nothing with others on the machine.
type buildKitDaemon struct {
	address, root string
	stop          func()
}

func (b *bench) startBuildKit(ctx context.Context) (*buildKitDaemon, error) {
	dir, err := b.makeDir("buildkit")
	if err == nil {
		dir, err = filepath.Abs(dir)
	}
	if err != nil {
		return nil, err
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return nil, err
	}
	defer log.Close()
	d := &buildKitDaemon{address: "unix://" + filepath.Join(dir, "bk.sock"), root: filepath.Join(dir, "root")}
	running, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the worker needs it until it has stopped
	cmd := exec.CommandContext(running, "buildkitd", "--config", os.DevNull, "--root", d.root, "--addr", d.address,
		"--otel-socket-path", filepath.Join(dir, "ot.sock"), "--containerd-worker=false", "--oci-worker-gc=false", "--oci-worker-net=host")
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = log, log, 20*time.Second
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if err := cmd.Start(); err != nil {
		cancel()
		return nil, fmt.Errorf("start buildkitd: %w", err)
	}
	d.stop = func() {
		cancel()
		_ = cmd.Wait() // it reports the signal
	}
	if err := pollUntil(ctx, "buildkitd to answer", func() (bool, error) { return true, d.runBuildctl(ctx, "debug", "workers") }); err != nil {
		d.stop()
		said, _ := os.ReadFile(log.Name()) // only an addition to the error
		return nil, fmt.Errorf("%w; its log:\n%s", err, said)
	}
	return d, nil
}

func (d *buildKitDaemon) buildDirectory(ctx context.Context, dir string) error {
	return d.runBuildctl(ctx, "build", "--frontend", "dockerfile.v0", "--local", "context="+dir, "--local", "dockerfile="+dir)
}

func (d *buildKitDaemon) runBuildctl(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, "buildctl", append([]string{"--addr", d.address}, args...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("buildctl %s: %w: %s", args[0], err, out)
	}
	return nil
}
