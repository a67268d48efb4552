//go:build linux

package dockertest

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
)

// Docker is a running Docker daemon, in a network namespace of its own.
type Docker struct {
	Host     string // DOCKER_HOST for its clients
	Bin      string // the directory of a matching docker program
	Registry string // host:port of the registry, as the daemon sees it

	t           testing.TB
	dockerd     string
	root        string
	network     int // a file descriptor of its namespace
	extraConfig string
	cmd         *exec.Cmd
}

// Release is a release of Docker.
type Release string

// The releases that tests run. A different docker that comes first in PATH may have no built-in builder.
const (
	Docker20 Release = "/"             // Debian 12's, with built-in BuildKit
	Docker26 Release = "docker-trixie" // Debian 13's, which needs buildx to use BuildKit, and keeps build records
)

func (r Release) installDir(t testing.TB) string {
	t.Helper()
	testenv.Slow(t, "needs Docker")
	if r == Docker20 {
		for _, program := range []string{"/usr/sbin/dockerd", "/usr/bin/docker"} {
			if _, err := os.Stat(program); err != nil {
				testenv.Missing(t, "this test needs "+program+": apt-get install docker.io iptables")
			}
		}
		return "/"
	}
	return cachedEngineDir(t, string(r))
}

// Buildx returns a DOCKER_CONFIG in which docker finds buildx.
func Buildx(t testing.TB) (config string) {
	t.Helper()
	// the version that .ci/tool installs
	return configWithPlugin(t, filepath.Join(cachedEngineDir(t, "buildx-v0.34.1"), "buildx"))
}

// OldBuildx is like Buildx, but with buildx 0.13, which cannot remove build records.
func OldBuildx(t testing.TB) (config string) {
	t.Helper()
	return configWithPlugin(t, filepath.Join(Docker26.installDir(t), "usr/libexec/docker/cli-plugins/docker-buildx"))
}

func configWithPlugin(t testing.TB, program string) (config string) {
	t.Helper()
	config = t.TempDir()
	dir := filepath.Join(config, "cli-plugins")
	script := fmt.Sprintf("#!/bin/sh\nexport %s\nexec '%s' \"$@\"\n", strings.Join(thriftyGo, " "), program)
	testenv.Must(t, errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, "docker-buildx"), []byte(script), 0o755)))
	return config
}

// StartDocker runs Docker's daemon until the test ends. The daemon and the test reach the registry at the
// same address, and the daemon also uses it as its Docker Hub mirror. more has further fields for the
// daemon's configuration, each preceded by a comma.
func StartDocker(t testing.TB, r Release, registry http.Handler, more string) *Docker {
	t.Helper()
	testenv.NeedRoot(t)
	dir := r.installDir(t)
	d := &Docker{
		t:           t,
		Bin:         filepath.Join(dir, "usr/bin"),
		dockerd:     filepath.Join(dir, "usr/sbin/dockerd"),
		root:        t.TempDir(),
		extraConfig: more,
	}
	d.Host = "unix://" + filepath.Join(d.root, "docker.sock")
	outside, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	d.Registry = outside.Addr().String()
	inside, err := d.listenInNewNamespace()
	if err != nil {
		t.Fatal(errors.Join(err, outside.Close()))
	}
	t.Cleanup(func() { _ = unix.Close(d.network) }) // cannot fail: the descriptor is open
	server := &http.Server{Handler: registry}
	var served sync.WaitGroup
	for _, listener := range []net.Listener{inside, outside} {
		served.Go(func() { _ = server.Serve(listener) }) // ends with the server
	}
	t.Cleanup(func() {
		_ = server.Close() // only its listeners could fail
		served.Wait()
	})
	t.Cleanup(d.unmountNamespaces)
	d.Start()
	t.Cleanup(d.Stop)
	return d
}

// unmountNamespaces removes the network namespaces that a daemon leaves if it stops right after a build.
func (d *Docker) unmountNamespaces() {
	left, _ := filepath.Glob(filepath.Join(d.root, "exec/netns/*")) // the pattern is valid
	for _, path := range left {
		// Some are not mounted. A real failure shows when the test removes its directory.
		_ = unix.Unmount(path, unix.MNT_DETACH)
	}
}

// listenInNewNamespace makes the daemon's network namespace, and listens there.
func (d *Docker) listenInNewNamespace() (listener net.Listener, err error) {
	err = runOnOwnThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("make network namespace: %w", err)
		}
		if out, err := exec.Command("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
			return fmt.Errorf("ip link set lo up: %w: %s", err, out)
		}
		var err error
		if d.network, err = unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0); err != nil {
			return fmt.Errorf("open network namespace: %w", err)
		}
		listener, err = net.Listen("tcp", d.Registry)
		return err
	})
	return listener, err
}

// runOnOwnThread calls do on a new thread, which ends when do returns.
func runOnOwnThread(do func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, because the thread stays in another namespace
		done <- do()
	}()
	return <-done
}

// Start starts the daemon, or restarts it after Stop.
func (d *Docker) Start() {
	d.t.Helper()
	err := runOnOwnThread(func() error {
		if err := unix.Setns(d.network, unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter network namespace: %w", err)
		}
		return d.startDaemon()
	})
	testenv.Must(d.t, err)
	d.waitUntil("dockerd to answer", func() bool {
		c := exec.Command(filepath.Join(d.Bin, "docker"), "version")
		c.Env = []string{"DOCKER_HOST=" + d.Host}
		return c.Run() == nil
	})
}

func (d *Docker) startDaemon() error {
	log, err := os.OpenFile(filepath.Join(d.root, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	config := filepath.Join(d.root, "daemon.json")
	text := fmt.Sprintf(`{"registry-mirrors": ["http://%s"], "experimental": true%s}`, d.Registry, d.extraConfig)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return err
	}
	d.cmd = exec.Command(d.dockerd, "--config-file", config, "--data-root", d.Root(), "--exec-root", filepath.Join(d.root, "exec"),
		"--pidfile", filepath.Join(d.root, "pid"), "-H", d.Host)
	d.cmd.Env = append(os.Environ(), thriftyGo...)
	d.cmd.Stdout, d.cmd.Stderr = log, log
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return d.cmd.Start()
}

// Stop ends the daemon.
func (d *Docker) Stop() {
	d.t.Helper()
	if d.cmd == nil {
		return
	}
	stopDaemon(d.t, d.cmd, d.logTail)
	d.cmd = nil
}

// Root returns the daemon's data directory.
func (d *Docker) Root() string { return filepath.Join(d.root, "data") }

func (d *Docker) logTail() string { return lastLines(filepath.Join(d.root, "log")) }

func (d *Docker) waitUntil(what string, holds func() bool) {
	d.t.Helper()
	waitUntil(d.t, what, holds, d.logTail)
}
