package fsutil

import (
	"os"
	"path/filepath"
	"testing"
)

func TestReplaceFileKeepsOldContentOnFailure(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for _, text := range []string{"first", "old"} {
		if err := ReplaceFile(path, []byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(path+".new", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := ReplaceFile(path, []byte("new")); err == nil {
		t.Error("no error, although the temporary file cannot be written")
	}
	if got, err := os.ReadFile(path); string(got) != "old" {
		t.Errorf("the file has %q (%v), want old", got, err)
	}
}
