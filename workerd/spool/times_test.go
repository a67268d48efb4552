package spool

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestTimesOutliveTheProcessAndGoWithTheirLog(t *testing.T) {
	dir := t.TempDir()
	open := func() *Spool {
		s, err := Open(dir, 1<<30)
		testenv.Must(t, err)
		t.Cleanup(func() { s.Close() })
		return s
	}
	first := open()
	l, err := first.Create(ID{Lease: 7, Job: 3, Attempt: 1})
	testenv.Must(t, err)
	for len(l.Marks()) < 3 {
		if _, err := l.Write([]byte("--- a section\n")); err != nil {
			t.Fatal(err)
		}
	}
	first.Close()
	testenv.Must(t, os.WriteFile(filepath.Join(dir, timesName(ID{Lease: 6, Job: 2, Attempt: 1})), nil, 0o600))
	second := open()
	if again, _ := second.Get(7); !slices.Equal(again.Marks(), l.Marks()) {
		t.Errorf("after a restart the marks are %v, want %v", again.Marks(), l.Marks())
	}
	testenv.Must(t, second.Drop(7))
	if left, _ := filepath.Glob(filepath.Join(dir, "*"+timesSuffix)); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}
