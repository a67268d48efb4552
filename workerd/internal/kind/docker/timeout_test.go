//go:build linux

package docker

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/supervise"
)

// scriptedEngine makes a shell script the only docker and buildctl.
func scriptedEngine(t *testing.T, script string) EngineConfig {
	t.Helper()
	testenv.Slow(t, "makes namespaces or mounts")
	bin := t.TempDir()
	for _, name := range []string{"docker", "buildctl"} {
		testenv.Must(t, os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script), 0o755))
	}
	t.Setenv("PATH", bin)
	runner, err := supervise.New(t.Context())
	testenv.Must(t, err)
	t.Cleanup(runner.Close)
	return EngineConfig{Dir: t.TempDir(), Runner: runner}
}

func TestOpenGivesUpOnAHangingEngine(t *testing.T) {
	c := scriptedEngine(t, "exec sleep 1000")
	c.answerTimeout = 200 * time.Millisecond
	for _, c.Kind = range []string{UseDocker, UseBuildKit} {
		_, _, err := Open(t.Context(), c)
		if _, away := errors.AsType[*outage.Error](err); !away || !strings.Contains(err.Error(), "no answer within 200ms") {
			t.Errorf("%s: %v", c.Kind, err)
		}
	}
}

func TestLeftoverImageThatCannotBeRemoved(t *testing.T) {
	dir := t.TempDir()
	mark, err := workerMarkPrefix(dir)
	testenv.Must(t, err)
	c := scriptedEngine(t, `case $1 in version) echo 18.0 18.0;; image) echo `+mark+`1;; rmi) echo it is in use; exit 1;; esac`)
	c.Dir = dir
	if _, err := OpenProgram(t.Context(), c); err == nil || !strings.HasSuffix(err.Error(), "interrupted job: it is in use") {
		t.Errorf("%v", err)
	}
}
