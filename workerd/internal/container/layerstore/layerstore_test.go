//go:build linux

package layerstore

import (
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
