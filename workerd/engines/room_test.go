//go:build linux

package engines

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

const (
	treeFiles, treeFileBytes = 100, 8 << 10
	oldCopies, burstSize     = 16, 8
)

// agedWorker has old copies of a tree. No pruner runs.
type agedWorker struct {
	*testing.T
	builder obuilder.Builder
	tree    string
	old     []string // the ids of the old copies, the oldest first
}

func newAgedWorker(t *testing.T, dir string, flags ...string) *agedWorker {
	x := withFlags(t, append(flags, "--registry-mirror=docker.io=http://"+enginetest.ServeBusybox(t))...)
	testenv.Must(t, x.openContainers(workerd.Env{StateDir: dir, Logger: hclog.NewNullLogger(), AddCache: func(diskspace.Cache) {}, Feature: func(string) {}}))
	t.Cleanup(x.Close)
	w := &agedWorker{T: t, builder: obuilder.Builder{Engine: x.obuilder.engine.Engine}, tree: t.TempDir()}
	for i := range treeFiles {
		testenv.Must(t, os.WriteFile(filepath.Join(w.tree, fmt.Sprint(i)), make([]byte, treeFileBytes), 0o644))
	}
	for i := range oldCopies {
		id, err := w.copyTree(fmt.Sprint("old", i))
		testenv.Must(t, err)
		w.old = append(w.old, id)
	}
	return w
}

func (w *agedWorker) copyTree(dest string) (id string, err error) {
	s, err := spec.Parse(`((from busybox) (copy (src .) (dst /` + dest + `/)))`)
	if err != nil {
		return "", err
	}
	return w.builder.Build(w.Context(), obuilder.Request{Spec: s, Context: w.tree}, io.Discard)
}

// copyAtOnce runs burstSize builds at the same time.
func (w *agedWorker) copyAtOnce(dest func(i int) string) error {
	var builds sync.WaitGroup
	errs := make([]error, burstSize)
	for i := range errs {
		builds.Go(func() { _, errs[i] = w.copyTree(dest(i)) })
	}
	builds.Wait()
	return errors.Join(errs...)
}

// countRemoved returns how many old copies are gone, and checks that they are the oldest.
func (w *agedWorker) countRemoved() int {
	w.Helper()
	oldestKept := slices.IndexFunc(w.old, w.builder.Has)
	if oldestKept < 0 {
		return len(w.old)
	}
	if slices.ContainsFunc(w.old[oldestKept:], func(id string) bool { return !w.builder.Has(id) }) {
		w.Errorf("a newer copy is gone, although copy %d is kept", oldestKept)
	}
	return oldestKept
}

func leaveBytesForThreeTrees(t *testing.T, dir string) {
	disk, err := osfile.StatDisk(dir)
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "other"), make([]byte, disk.Free-3*treeFiles*treeFileBytes), 0o600))
}

func leaveInodesForThreeTrees(t *testing.T, dir string) {
	disk, err := osfile.StatDisk(dir)
	testenv.Must(t, err)
	for i := range disk.FreeInodes - 3*treeFiles {
		testenv.Must(t, os.WriteFile(filepath.Join(dir, fmt.Sprint("other", i)), nil, 0o600))
	}
}

func nameNewDest(i int) string { return fmt.Sprint("new", i) }

func checkBurstOfCopies(w *agedWorker) {
	testenv.Must(w.T, w.copyAtOnce(func(int) string { return "shared" }))
	if removed := w.countRemoved(); removed > 0 {
		w.Errorf("one copy that fits has removed %d results for the builds that share it", removed)
	}
	testenv.Must(w.T, w.copyAtOnce(nameNewDest))
	removed := w.countRemoved()
	if removed > burstSize {
		w.Errorf("%d copies have removed %d results of their own size", burstSize, removed)
	}
	testenv.Must(w.T, w.copyAtOnce(nameNewDest))
	if more := w.countRemoved() - removed; more > 0 {
		w.Errorf("copies that are cached have removed %d results", more)
	}
}

func TestCopiesMakeRoomForTheirBytes(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	disktest.Disk(t, 32<<20, func(t *testing.T, dir string) {
		w := newAgedWorker(t, dir)
		leaveBytesForThreeTrees(t, dir)
		checkBurstOfCopies(w)
	})
}

func TestCopiesMakeRoomForTheirInodes(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	disktest.Inodes(t, 4000, func(t *testing.T, dir string) {
		w := newAgedWorker(t, dir)
		leaveInodesForThreeTrees(t, dir)
		checkBurstOfCopies(w)
	})
}

func TestCopiesRemoveNothingWithoutMinFree(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	disktest.Disk(t, 32<<20, func(t *testing.T, dir string) {
		w := newAgedWorker(t, dir, "--obuilder-min-free=0")
		leaveBytesForThreeTrees(t, dir)
		if err := w.copyAtOnce(nameNewDest); !diskspace.IsFull(err) || w.countRemoved() > 0 {
			t.Errorf("%d results are gone, and the error is %v", w.countRemoved(), err)
		}
	})
}
