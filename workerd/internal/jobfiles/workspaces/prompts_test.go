package workspaces

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
)

func TestPackingIsRepeatedIfFileVanishesAfterScan(t *testing.T) {
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	testenv.Must(t, err)
	defer root.Close()
	scratch, err := os.Create(filepath.Join(dir, "scratch"))
	testenv.Must(t, err)
	defer scratch.Close()
	scanned := &bundle.Selection{Entries: []bundle.Entry{{Name: "gone", Type: bundle.File, Mode: 0o644}}}
	if _, err := bundle.Pack(t.Context(), root, scanned, scratch, bundle.PackOptions{}); !isTransient(err) {
		t.Errorf("the worker gives up after %v", err)
	}
}
