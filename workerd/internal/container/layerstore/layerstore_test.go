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
		c, version, below, err := s.Cache("s", "c")
		if err != nil {
			t.Fatal(err)
		}
		work, err := s.Work()
		if err != nil {
			t.Fatal(err)
		}
		if ok, err := c.Publish("c", version, work, below); !ok || err != nil {
			t.Fatal(ok, err)
		}
		if err := c.Release(); err != nil {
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
	if _, version, layers, err := s.Cache("s", "c"); version != 0 || len(layers) != 0 || err != nil {
		t.Errorf("version %d with the layers %q, %v", version, layers, err)
	}
}
