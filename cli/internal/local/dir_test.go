//go:build linux

package local

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestMakeDirRemovesAbandonedDirs(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	live, remove, err := MakeDir("weir-test-")
	testenv.Must(t, err)
	parent := filepath.Dir(live)
	left, kept, other := filepath.Join(parent, "weir-test-left"), filepath.Join(parent, "weir-test-results"), filepath.Join(parent, "weir-other-left")
	for _, dir := range []string{left, kept, other} {
		testenv.Must(t, os.MkdirAll(filepath.Join(dir, "data"), 0o755))
	}
	for _, dir := range []string{left, other} {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, markerFile), nil, 0o600))
	}
	testenv.Must(t, os.Chmod(filepath.Join(left, "data"), 0o500))
	second, removeSecond, err := MakeDir("weir-test-")
	testenv.Must(t, err)
	for dir, want := range map[string]bool{live: true, left: false, kept: true, other: true, second: true} {
		if _, err := os.Stat(dir); (err == nil) != want {
			t.Errorf("%s is there: %v, want %v", filepath.Base(dir), err == nil, want)
		}
	}
	for _, r := range []func() error{remove, removeSecond} {
		if err := r(); err != nil {
			t.Error(err)
		}
	}
	if _, err := os.Stat(live); err == nil {
		t.Error("a removed directory is still there")
	}
}

func TestInterruptedRemovalIsFinishedLater(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	dir := filepath.Join(parent, "weir-test-large")
	testenv.Must(t, os.MkdirAll(filepath.Join(dir, "data", "more"), 0o755))
	testenv.Must(t, os.WriteFile(filepath.Join(dir, markerFile), nil, 0o600))
	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if err := removeMarkedDir(interrupted, dir, 0); !errors.Is(err, owndir.ErrInterrupted) {
		t.Errorf("the removal went on after the interrupt: %v", err)
	}
	removeAbandoned(t.Context(), parent, "weir-test-")
	if _, err := os.Stat(dir); err == nil {
		t.Error("the next run has not removed the rest")
	}
}
