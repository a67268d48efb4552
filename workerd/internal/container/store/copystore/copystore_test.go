//go:build linux && !quick

package copystore_test

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/store/copystore"
	"github.com/weirbuild/weir/workerd/internal/container/store/storetest"
)

func TestStore(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	storetest.Run(t, func(root string) (container.Store, error) { return copystore.Open(root) })
}

// Files that a step does not touch are stored once.
func TestUntouchedFilesAreShared(t *testing.T) {
	testenv.NeedRoot(t)
	s, err := copystore.Open(t.TempDir())
	testenv.Must(t, err)
	defer s.Close()
	for _, step := range []struct{ id, base string }{{"a", ""}, {"b", "a"}} {
		d, err := s.Create(step.id, step.base)
		testenv.Must(t, err)
		for _, name := range []string{"same", "touched"} {
			if step.base == "" || name == "touched" {
				// The second step rewrites "touched" with the same content and length.
				testenv.Must(t, os.WriteFile(filepath.Join(d.Dir(), name), []byte("x"), 0o644))
			}
		}
		testenv.Must(t, d.Commit())
	}
	for name, want := range map[string]bool{"same": true, "touched": false} {
		a, err := os.Stat(filepath.Join(s.Tree("a"), name))
		testenv.Must(t, err)
		b, err := os.Stat(filepath.Join(s.Tree("b"), name))
		if err != nil || os.SameFile(a, b) != want {
			t.Errorf("%s is shared: %v, %v", name, !want, err)
		}
	}
}

// A file that is replaced immediately counts as new, even if it reuses the old inode number, as on ext4 and
// xfs, and the clock has not advanced.
func TestImmediateReplacementIsDetected(t *testing.T) {
	testenv.NeedRoot(t)
	s, err := copystore.Open(t.TempDir())
	testenv.Must(t, err)
	defer s.Close()
	make := func(id, base string) {
		d, err := s.Create(id, base)
		testenv.Must(t, err)
		file := filepath.Join(d.Dir(), "f")
		_ = os.Remove(file) // the file does not exist in the first tree
		testenv.Must(t, errors.Join(os.WriteFile(file, []byte(id), 0o644), d.Commit()))
	}
	make("base", "")
	for i := range 20 {
		id := strconv.Itoa(i)
		make(id, "base")
		if text, err := os.ReadFile(filepath.Join(s.Tree(id), "f")); err != nil || string(text) != id {
			t.Errorf("tree %s has %q, %v", id, text, err)
		}
	}
}
