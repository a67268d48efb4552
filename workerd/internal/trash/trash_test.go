//go:build linux

package trash

import (
	"context"
	"errors"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func discardTree(t *testing.T, b *Bin, parent string) {
	t.Helper()
	dir := filepath.Join(parent, "tree")
	if err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, "file"), nil, 0o644), b.Discard(dir)); err != nil {
		t.Fatal(err)
	}
}

func wantEntries(t *testing.T, dir string, want int) []os.DirEntry {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != want {
		t.Fatalf("have %v, %v; want %d entries", entries, err, want)
	}
	return entries
}

func TestDiscardLeavesOnlySoManyPrivateTreesToRun(t *testing.T) {
	parent, b := t.TempDir(), New(2, 0, hclog.NewNullLogger())
	for range 3 {
		discardTree(t, b, parent)
	}
	for _, e := range wantEntries(t, parent, 2) {
		if info, err := e.Info(); err != nil || info.Mode().Perm() != 0o700 || !IsTrash(e.Name()) {
			t.Errorf("a tree waits in %v, %v", info, err)
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { b.Run(ctx) })
	b.Wait(ctx)
	wantEntries(t, parent, 0)
	stop()
	running.Wait()

	discardTree(t, b, parent)
	wantEntries(t, parent, 1)
	b.Run(ctx)
	wantEntries(t, parent, 0)
}

func TestDiscardDeletesAtOnceOnLowDiskOrWithoutBin(t *testing.T) {
	for _, b := range []*Bin{nil, New(2, math.MaxInt64, hclog.NewNullLogger())} {
		parent := t.TempDir()
		discardTree(t, b, parent)
		wantEntries(t, parent, 0)
	}
}

func TestResumeDeletesOnlyWhatACrashLeft(t *testing.T) {
	parent, other := t.TempDir(), t.TempDir()
	discardTree(t, New(1, 0, hclog.NewNullLogger()), parent)
	b := New(1, 0, hclog.NewNullLogger())
	if err := errors.Join(os.Mkdir(filepath.Join(parent, "trash"), 0o700), os.Mkdir(filepath.Join(parent, prefix+"notes"), 0o700),
		os.Symlink(other, filepath.Join(parent, prefix+"1")), b.Resume(parent)); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	stop()
	b.Run(ctx)
	wantEntries(t, parent, 3)
}

func TestStopLeavesLargeTreesToTheNextStart(t *testing.T) {
	ended, end := context.WithCancel(t.Context())
	end()
	for name, limit := range map[string]int{"in the background": 1, "in a full bin": 0} {
		t.Run(name, func(t *testing.T) {
			parent, outside, b := t.TempDir(), t.TempDir(), New(limit, 0, hclog.NewNullLogger())
			b.filesLeft.Store(10)
			b.Stop()
			discardTree(t, b, parent)
			b.Run(ended)
			wantEntries(t, parent, 0)

			tree := filepath.Join(parent, "tree")
			files := filepath.Join(tree, "read-only")
			err := errors.Join(os.MkdirAll(files, 0o755), os.Symlink(outside, filepath.Join(files, "link")),
				os.WriteFile(filepath.Join(outside, "kept"), nil, 0o644))
			for i := range 20 {
				err = errors.Join(err, os.WriteFile(filepath.Join(files, strconv.Itoa(i)), nil, 0o644))
			}
			if err := errors.Join(err, os.Chmod(files, 0o500), b.Discard(tree)); err != nil {
				t.Fatal(err)
			}
			b.Run(ended)
			wantEntries(t, parent, 1)

			next := New(limit, 0, hclog.NewNullLogger())
			if err := next.Resume(parent); err != nil {
				t.Fatal(err)
			}
			next.Run(ended)
			wantEntries(t, parent, 0)
			wantEntries(t, outside, 1)
		})
	}
}
