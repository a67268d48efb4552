//go:build linux

package linux_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// TestMain lets the test binary act as the supervisor of the processes that the tests start.
func TestMain(m *testing.M) {
	supervise.Main()
	os.Exit(m.Run())
}

func TestOpen(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	dir := filepath.Join(t.TempDir(), "engine")
	open := func(kind string) error {
		e, err := linux.Open(t.Context(), linux.Config{Dir: dir, Store: kind})
		if err != nil {
			return err
		}
		return e.Close()
	}
	if err := open("zfs"); err == nil || !strings.Contains(err.Error(), "use auto, overlay or copy") {
		t.Errorf("an unknown kind: %v", err)
	}
	for _, kind := range []string{linux.Copy, "", linux.Copy} { // A store that was created as a copy store stays one.
		if err := open(kind); err != nil {
			t.Errorf("%q: %v", kind, err)
		}
	}
	if err := open(linux.Overlay); err == nil || !strings.Contains(err.Error(), "is of the kind copy") {
		t.Errorf("another kind: %v", err)
	}
	e, err := linux.Open(t.Context(), linux.Config{Dir: dir})
	testenv.Must(t, err)
	if err := open(""); err == nil || !strings.Contains(err.Error(), "another process is using it") {
		t.Errorf("a second one: %v", err)
	}
	if err := e.Close(); err != nil {
		t.Error(err)
	}
}

func TestStoreOfUnknownKindIsEmptied(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	dir := filepath.Join(t.TempDir(), "engine")
	cache := filepath.Join(dir, "store/caches/a-b")
	for _, text := range []string{"", "over", "\x00\x00\x00\x00", linux.Copy} {
		e, err := linux.Open(t.Context(), linux.Config{Dir: dir, Store: linux.Copy})
		testenv.Must(t, err)
		if _, err := os.Stat(cache); err == nil {
			t.Error("the store has kept a cache that it may misread")
		}
		if err := errors.Join(e.Close(), os.MkdirAll(cache, 0o700), os.WriteFile(filepath.Join(dir, "store/kind"), []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// A container left by a crash keeps writing, so it is stopped before its files are removed.
func TestLeftoverContainerIsStoppedBeforeCleanup(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	dir := t.TempDir()
	root := filepath.Join(dir, "store/work/1")
	testenv.Must(t, os.MkdirAll(filepath.Dir(root), 0o700))
	testenv.Must(t, os.Rename(enginetest.BusyboxTree(t), root))
	if err := os.WriteFile(filepath.Join(dir, "lock"), nil, 0o600); err != nil {
		// Create the lock file that a real engine would have left.
		t.Fatal(err)
	}
	left, err := runc.Open(t.Context(), runc.Config{Dir: filepath.Join(dir, "sandbox")})
	testenv.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	out, in := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		const write = "echo begun; while :; do i=$((i+1)); : > /$i; done"
		_, err := left.Run(ctx, root, container.Command{Argv: []string{"/bin/sh", "-c", write}, Dir: "/"}, in)
		_ = in.CloseWithError(err) // the container is killed, by the cleanup or by the test's end
	}()
	defer func() {
		cancel()
		_ = out.Close()
		testenv.Receive(t, ended)
	}()
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "begun\n" {
		t.Fatalf("%q, %v", line, err)
	}
	e, err := linux.Open(t.Context(), linux.Config{Dir: dir, Store: linux.Copy})
	if err != nil {
		cancel()
		_ = left.Close()
		t.Fatal(err)
	}
	if err := e.Close(); err != nil {
		t.Error(err)
	}
}
