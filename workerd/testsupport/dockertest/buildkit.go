//go:build linux

package dockertest

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// BuildKit is a running buildkitd.
type BuildKit struct {
	Addr string
	Bin  string   // the directory of buildkitd and buildctl
	By   []string // a prefix for the daemon's command, from its next Start on

	t    testing.TB
	root string
	cmd  *exec.Cmd
}

// buildkitdConfig keeps the daemon from garbage-collecting fresh test results, and makes it pull Docker Hub
// images from the test's registry.
const buildkitdConfig = `
[worker.oci]
  reservedSpace = "64MB"
  maxUsedSpace = "4GB"
  minFreeSpace = "64MB"
[registry."docker.io"]
  mirrors = ["%[1]s"]
[registry."%[1]s"]
  http = true
`

// StartBuildKit runs buildkitd until the test ends. It pulls Docker Hub images from the registry at mirror,
// a host:port.
func StartBuildKit(t testing.TB, mirror string) *BuildKit {
	t.Helper()
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	b := &BuildKit{t: t, Bin: BuildKitDir(t), root: t.TempDir()}
	b.Addr = "unix://" + filepath.Join(b.root, "bk.sock")
	testenv.Must(t, os.WriteFile(filepath.Join(b.root, "buildkitd.toml"), fmt.Appendf(nil, buildkitdConfig, mirror), 0o600))
	b.Start()
	t.Cleanup(b.Stop)
	return b
}

// BuildKitDir returns the directory of buildkitd and buildctl.
func BuildKitDir(t testing.TB) string {
	t.Helper()
	const module = "github.com/moby/buildkit"
	project, err := os.Getwd() // a test begins in its package's directory
	for err == nil && project != "/" {
		if _, missing := os.Stat(filepath.Join(project, ".ci/buildkit")); missing == nil {
			break
		}
		project = filepath.Dir(project)
	}
	file, err := os.ReadFile(filepath.Join(project, ".ci/buildkit/go.mod"))
	testenv.Must(t, err)
	version := regexp.MustCompile(regexp.QuoteMeta(module) + ` (v[0-9.]+)`).FindSubmatch(file)
	if version == nil {
		t.Fatalf(".ci/buildkit/go.mod names no version of %s", module)
	}
	return cachedEngineDir(t, path.Base(module)+"-"+string(version[1]))
}

// cachedEngineDir returns the directory of an engine that make test-deps has installed.
func cachedEngineDir(t testing.TB, name string) string {
	t.Helper()
	testenv.Slow(t, "needs Docker")
	cache, err := os.UserCacheDir()
	testenv.Must(t, err)
	dir := filepath.Join(cache, "weir", name)
	if _, err := os.Stat(dir); err != nil {
		testenv.Missing(t, "this test needs "+name+", which `make test-deps` installs in a few minutes")
	}
	return dir
}

// Start starts the daemon, or restarts it after Stop.
func (b *BuildKit) Start() {
	b.t.Helper()
	log, err := os.OpenFile(filepath.Join(b.root, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	testenv.Must(b.t, err)
	defer log.Close()
	argv := append(slices.Clone(b.By), filepath.Join(b.Bin, "buildkitd"), "--root", filepath.Join(b.root, "root"), "--addr", b.Addr,
		"--otel-socket-path", filepath.Join(b.root, "ot.sock"), // by default, all daemons of a machine use the same one
		"--config", filepath.Join(b.root, "buildkitd.toml"),
		"--oci-worker=true", "--containerd-worker=false", "--oci-worker-snapshotter=overlayfs")
	b.cmd = exec.Command(argv[0], argv[1:]...)
	b.cmd.Env = append(os.Environ(), "BUILDKIT_STEP_LOG_MAX_SIZE=-1", "BUILDKIT_STEP_LOG_MAX_SPEED=-1")
	b.cmd.Env = append(b.cmd.Env, thriftyGo...)
	b.cmd.Stdout, b.cmd.Stderr = log, log
	b.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	testenv.Must(b.t, b.cmd.Start())
	b.waitUntil("buildkitd to answer", func() bool {
		return exec.Command(filepath.Join(b.Bin, "buildctl"), "--addr", b.Addr, "debug", "workers").Run() == nil
	})
}

// Stop ends the daemon.
func (b *BuildKit) Stop() {
	b.t.Helper()
	if b.cmd == nil {
		return
	}
	stopDaemon(b.t, b.cmd, b.logTail)
	b.cmd = nil
}

// Root returns the daemon's data directory.
func (b *BuildKit) Root() string { return filepath.Join(b.root, "root") }

func (b *BuildKit) logTail() string { return lastLines(filepath.Join(b.root, "log")) }

func (b *BuildKit) waitUntil(what string, holds func() bool) {
	b.t.Helper()
	waitUntil(b.t, what, holds, b.logTail)
}
