package testenv

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"testing"
)

// Only this package may call testing.Short, so that a search for its functions finds every test
// that does less under -short.
func TestOnlyThisPackageReadsShort(t *testing.T) {
	project := os.DirFS("../..")
	err := fs.WalkDir(project, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".go" || path.Dir(name) == "internal/testenv" {
			return err
		}
		text, err := fs.ReadFile(project, name)
		if bytes.Contains(text, []byte("testing.Short")) || bytes.Contains(text, []byte(`"test.short"`)) {
			t.Errorf("%s reads -short: use testenv.Slow, IsShrunk or IsPackageShrunk", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
