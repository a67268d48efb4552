//go:build linux

package docker

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/supervise"
)

func TestParseContainerdRoot(t *testing.T) {
	for config, want := range map[string]string{
		"version = 2\nroot = \"/data/containerd\"\n":       "/data/containerd",
		"  root='/data/c d' # moved\n[grpc]\n":             "/data/c d",
		"#root = \"/var/lib/containerd\"\n":                "",
		"[plugins.\"some.plugin\"]\n  root = \"/other\"\n": "",
	} {
		if got := parseContainerdRoot(config); got != want {
			t.Errorf("%q: %q, want %q", config, got, want)
		}
	}
}

func TestContainerdTellsItsSnapshotterRoot(t *testing.T) {
	testenv.Slow(t, "starts containerd")
	testenv.NeedRoot(t)
	testenv.Need(t, "containerd", "containerd")
	dir := t.TempDir()
	socket, config := filepath.Join(dir, "sock"), filepath.Join(dir, "config.toml")
	text := fmt.Sprintf(`version = 2
root = "%[1]s/root"
state = "%[1]s/state"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
`, dir)
	testenv.Must(t, os.WriteFile(config, []byte(text), 0o600))
	daemon := exec.Command("containerd", "--config", config, "--address", socket)
	testenv.Must(t, daemon.Start())
	defer func() {
		_ = daemon.Process.Kill() // it may have exited
		_ = daemon.Wait()         // it was killed
	}()
	want := filepath.Join(dir, "root", "io.containerd.snapshotter.v1.overlayfs")
	testenv.WaitUntil(t, "containerd to name "+want, func() bool { return askSnapshotterRoot(t.Context(), socket, "overlayfs") == want })
	if got := askSnapshotterRoot(t.Context(), socket, "nosuch"); got != "" {
		t.Errorf("an unknown snapshotter is in %s", got)
	}
	if got, isGuess := findLayersWithDocker(t, "echo "+socket); got != want || isGuess {
		t.Errorf("Docker names the socket: %s, guessed: %v", got, isGuess)
	}
}

func TestContainerdLayersAreGuessedWithoutAnAnswer(t *testing.T) {
	for script, want := range map[string]bool{
		"exit 1":                             true, // before Docker 27
		"echo /nosuch/other.sock":            true,
		"echo /nosuch" + ownContainerdSocket: false,
	} {
		if _, isGuess := findLayersWithDocker(t, script); isGuess != want {
			t.Errorf("%s: guessed: %v, want %v", script, isGuess, want)
		}
	}
}

// findLayersWithDocker calls findContainerdLayers with a shell script in the place of docker.
func findLayersWithDocker(t *testing.T, script string) (dir string, isGuess bool) {
	t.Setenv("DOCKER_HOST", "")
	p := &Program{program: filepath.Join(t.TempDir(), "docker"), root: t.TempDir(), runner: &supervise.Runner{Mode: supervise.Subreaper}}
	defer p.runner.Close()
	testenv.Must(t, os.WriteFile(p.program, []byte("#!/bin/sh\n"+script+"\n"), 0o700))
	return p.findContainerdLayers(t.Context(), "overlayfs")
}
