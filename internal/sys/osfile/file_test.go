package osfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestOpenFileCanBeRenamedAndRemoved(t *testing.T) {
	dir := filepath.Join(t.TempDir(), strings.Repeat("a", 150), strings.Repeat("b", 150)) // too long for Windows' usual paths
	testenv.Must(t, os.MkdirAll(dir, 0o700))
	before, after := filepath.Join(dir, "before"), filepath.Join(dir, "after")
	testenv.Must(t, os.WriteFile(before, []byte("one "), 0o600))
	f, err := OpenFile(before, os.O_RDWR|os.O_APPEND, 0)
	testenv.Must(t, err)
	_, err = f.WriteString("two")
	testenv.Must(t, errors.Join(err, os.Rename(before, after), SyncFile(after), f.Close()))
	if got, err := os.ReadFile(after); string(got) != "one two" {
		t.Errorf("got %q, %v", got, err)
	}
	if f, err = CreateNameless(dir, "x"); err != nil {
		t.Fatal(err)
	}
	f.Close()
	if entries, err := os.ReadDir(dir); len(entries) != 1 {
		t.Errorf("got %v, %v", entries, err)
	}
	if disk, err := StatDisk(dir); err != nil || disk.Size <= 0 || disk.Free > disk.Size {
		t.Errorf("got %+v, %v", disk, err)
	}
}
