//go:build linux

package bench

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// engineDaemon is a buildkitd or a dockerd that shares nothing with others on the machine.
type engineDaemon struct {
	name        string                    // the value for the worker's --docker flag
	client      []string                  // the command line of the daemon's client
	buildArgs   func(dir string) []string // the client's arguments to build dir
	builder     string                    // the name of a direct build in the results
	workerEnv   []string
	workerFlags []string
	// listImages holds the client's arguments that list the images of jobs. It is nil if the daemon
	// keeps no images.
	listImages []string
	stop       func()
	pid        int

	sharesContexts bool // jobs of one commit send it their context once
}

func (b *bench) makeDaemonDir(name string) (string, error) {
	dir, err := b.makeDir(name)
	if err != nil {
		return "", err
	}
	return filepath.Abs(dir)
}

func (b *bench) startBuildKit(ctx context.Context) (*engineDaemon, error) {
	dir, err := b.makeDaemonDir("buildkit")
	if err != nil {
		return nil, err
	}
	address := "unix://" + filepath.Join(dir, "bk.sock")
	root := filepath.Join(dir, "root")
	d := &engineDaemon{name: "buildkit", builder: "buildctl", client: []string{"buildctl", "--addr", address},
		workerFlags: []string{"--buildkit-addr", address, "--buildkit-root", root}, sharesContexts: true}
	d.buildArgs = func(dir string) []string {
		return []string{"build", "--frontend", "dockerfile.v0", "--local", "context=" + dir, "--local", "dockerfile=" + dir}
	}
	return d, d.start(ctx, dir, []string{"debug", "workers"}, "buildkitd", "--config", os.DevNull, "--root", root, "--addr", address,
		"--otel-socket-path", filepath.Join(dir, "ot.sock"), "--containerd-worker=false", "--oci-worker-gc=false", "--oci-worker-net=host")
}

// startDocker starts a daemon in a network namespace of its own.
func (b *bench) startDocker(ctx context.Context) (*engineDaemon, error) {
	dir, err := b.makeDaemonDir("docker")
	if err != nil {
		return nil, err
	}
	address := "unix://" + filepath.Join(dir, "d.sock")
	config := filepath.Join(dir, "daemon.json")
	if err := os.WriteFile(config, []byte("{}\n"), 0o600); err != nil {
		return nil, err
	}
	d := &engineDaemon{name: "docker", builder: "docker buildx build", client: []string{"docker", "--host", address},
		workerEnv: []string{"DOCKER_HOST=" + address}, listImages: []string{"image", "ls", "--quiet", "weir-built"}}
	d.buildArgs = func(dir string) []string {
		return []string{"buildx", "build", "--builder", "default", "--tag", "direct", dir}
	}
	return d, d.start(ctx, dir, []string{"version"}, "unshare", "--net", "--mount", "dockerd", "--config-file", config, "--host", address,
		"--data-root", filepath.Join(dir, "root"), "--exec-root", filepath.Join(dir, "x"), "--pidfile", filepath.Join(dir, "pid"),
		"--containerd-namespace", "weir-bench", "--containerd-plugins-namespace", "weir-bench-plugins",
		"--iptables=false", "--ip6tables=false")
}

// start runs the daemon, and waits until its client succeeds with the arguments ping.
func (d *engineDaemon) start(ctx context.Context, dir string, ping []string, argv ...string) error {
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return err
	}
	defer log.Close()
	// The daemon must outlive ctx, because the worker needs it until the worker has stopped.
	running, cancel := context.WithCancel(context.WithoutCancel(ctx))
	cmd := exec.CommandContext(running, argv[0], argv[1:]...)
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.WaitDelay = 20 * time.Second
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if err := cmd.Start(); err != nil {
		cancel()
		return fmt.Errorf("start the daemon of %s: %w", d.name, err)
	}
	d.pid = cmd.Process.Pid
	d.stop = func() {
		cancel()
		_ = cmd.Wait() // the error only reports the signal
	}
	answers := func() (bool, error) { return true, d.runClient(ctx, ping...) }
	if err := pollUntil(ctx, "the daemon of "+d.name+" to answer", answers); err != nil {
		d.stop()
		output, _ := os.ReadFile(log.Name()) // the log only adds detail to the error
		return fmt.Errorf("%w; its log:\n%s", err, output)
	}
	return nil
}

func (d *engineDaemon) buildDirectory(ctx context.Context, dir string) error {
	return d.runClient(ctx, d.buildArgs(dir)...)
}

// waitImagesRemoved waits until the worker has removed its jobs' images, so that the cleanup does
// not slow down the next timed build.
func (d *engineDaemon) waitImagesRemoved(ctx context.Context) error {
	if d.listImages == nil {
		return nil
	}
	return pollUntil(ctx, "the worker to remove its images", func() (bool, error) {
		images, err := exec.CommandContext(ctx, d.client[0], slices.Concat(d.client[1:], d.listImages)...).Output()
		return len(images) == 0, err
	})
}

func (d *engineDaemon) runClient(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, d.client[0], slices.Concat(d.client[1:], args)...)
	// Kill the whole process group. If only docker were killed, its plugin buildx would keep
	// building and keep the output open.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", d.client[0], args[0], err, out)
	}
	return nil
}
