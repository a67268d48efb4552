//go:build linux

package docker

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/misconfig"
	"github.com/weirbuild/weir/workerd/supervise"
)

// A missing program is a misconfiguration, since restarting the worker cannot fix it. An installed
// engine that does not answer is not, since it may still start.
func TestOnlyMissingProgramsAreMisconfigurations(t *testing.T) {
	runner, err := supervise.New(t.Context())
	testenv.Must(t, err)
	defer runner.Close()
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for _, kind := range []string{UseBuildKit, UseDocker, "auto"} {
		if _, _, err := Open(t.Context(), EngineConfig{Kind: kind, Dir: t.TempDir(), Runner: runner}); !misconfig.Is(err) {
			t.Errorf("%s without its program: %v", kind, err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "docker"), []byte("#!/bin/sh\necho no daemon >&2; exit 1\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Open(t.Context(), EngineConfig{Kind: "auto", Dir: t.TempDir(), Runner: runner}); err == nil || misconfig.Is(err) {
		t.Errorf("auto while Docker's daemon is down: %v", err)
	}
}
