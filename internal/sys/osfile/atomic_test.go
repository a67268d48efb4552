package osfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestReplaceFileKeepsOldContentOnFailure(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for _, text := range []string{"first", "old"} {
		testenv.Must(t, ReplaceFile(path, []byte(text)))
	}
	testenv.Must(t, os.Mkdir(path+".new", 0o700))
	if err := ReplaceFile(path, []byte("new")); err == nil {
		t.Error("no error, although the temporary file cannot be written")
	}
	if got, err := os.ReadFile(path); string(got) != "old" {
		t.Errorf("the file has %q (%v), want old", got, err)
	}
}

func TestWriteWithLeavesNothingOnFailure(t *testing.T) {
	dir := t.TempDir()
	for _, flags := range []WriteFlags{0, Durable | MustBeNew, SoleWriter} {
		err := WriteWith(filepath.Join(dir, "file"), 0o644, flags, func(*os.File) error { return errors.ErrUnsupported })
		if left, _ := os.ReadDir(dir); !errors.Is(err, errors.ErrUnsupported) || len(left) > 0 {
			t.Errorf("flags %d: got %v, and %v is left", flags, err, left)
		}
	}
}

func TestMustBeNewReplacesNothing(t *testing.T) {
	dir := t.TempDir()
	noLinks := func(_, _ string) error { return errors.ErrUnsupported }
	for _, want := range []error{nil, fs.ErrExist} {
		if err := WriteFile(filepath.Join(dir, "linked"), nil, 0o600, MustBeNew); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		testenv.Must(t, ReplaceFile(filepath.Join(dir, "temp"), nil))
		if err := renameToNew(filepath.Join(dir, "temp"), filepath.Join(dir, "renamed"), noLinks); !errors.Is(err, want) {
			t.Errorf("without links: got %v, want %v", err, want)
		}
	}
	if left, _ := os.ReadDir(dir); len(left) != 3 {
		t.Errorf("the directory has %v", left)
	}
}
