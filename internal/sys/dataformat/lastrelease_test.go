package dataformat

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestExplainNamesLastRelease(t *testing.T) {
	dir, cause := t.TempDir(), errors.New("it has format version 9")
	if err := Explain(dir, cause); err != cause {
		t.Errorf("nobody has left a name, and it is %v", err)
	}
	for _, version := range []string{"0.9.1", "1.0.0-rc1", "1.0.0-rc1"} {
		if err := Note(dir, version); err != nil {
			t.Fatal(err)
		}
		if err := Explain(dir, cause); !errors.Is(err, cause) || err.Error() != "it has format version 9; this directory was last used by weir "+version {
			t.Error(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, fileName), []byte("\x1b[2J"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Explain(dir, cause); err != cause {
		t.Errorf("a damaged name: %v", err)
	}
	if Explain(dir, nil) != nil {
		t.Error("there was no error")
	}
}
