//go:build linux

package layerstore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// A cache version that is published while Sync runs gets a new mark, which Sync does not remove.
func TestUnsyncedMarksAreUnique(t *testing.T) {
	s, err := Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for made := 1; made <= 2; made++ {
		version, err := s.AcquireCache("s", "c")
		if err != nil {
			t.Fatal(err)
		}
		work, err := s.Work()
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(work, "file"), make([]byte, made), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := version.Commit(CacheDraft{Dir: work}); err != nil {
			t.Fatal(err)
		}
		if err := version.Release(); err != nil {
			t.Error(err)
		}
		if marks, err := listNames(filepath.Join(s.root, unsyncedDir)); len(marks) != made || err != nil {
			t.Errorf("after version %d the marks are %v, %v", made, marks, err)
		}
	}
	if err := s.Sync(); err != nil {
		t.Error(err)
	}
	if marks, err := listNames(filepath.Join(s.root, unsyncedDir)); len(marks) != 0 || err != nil {
		t.Errorf("after Sync the marks are %v, %v", marks, err)
	}
}

func TestCacheWithDamagedRecordStartsEmpty(t *testing.T) {
	s, err := Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	dir := filepath.Join(s.root, cachesDir, cacheDirName("s", "c"))
	if err := errors.Join(os.MkdirAll(filepath.Join(dir, "1"), 0o700),
		os.WriteFile(filepath.Join(dir, "current"), []byte(`{"version":1,"lay`), 0o600)); err != nil {
		t.Fatal(err)
	}
	if version, err := s.AcquireCache("s", "c"); err != nil || len(version.Layers) != 0 {
		t.Errorf("the version is %+v, %v", version, err)
	}
}
