package git

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestRemoveStaleFilesRemovesTemporaryPacks(t *testing.T) {
	c := &clone{bare: t.TempDir()}
	dir := filepath.Join(c.bare, "objects", "pack")
	testenv.Must(t, os.MkdirAll(dir, 0o755))
	for _, name := range []string{"tmp_pack_a1", ".tmp-7-pack-a1.pack", "pack-a1.keep", "pack-a1.pack"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o444); err != nil { // read-only, as git makes them
			t.Fatal(err)
		}
	}
	testenv.Must(t, c.removeStaleFiles())
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 || left[0].Name() != "pack-a1.pack" {
		t.Errorf("%v are left: %v", left, err)
	}
}
