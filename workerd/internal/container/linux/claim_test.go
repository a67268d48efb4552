//go:build linux

package linux

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestClaimDirTellsStoresFromOtherDirectories(t *testing.T) {
	for paths, isStore := range map[string]bool{"": true, "results/2024": false, "sandbox/state store": false, "lock sandbox/state store/trees results": true} {
		dir := t.TempDir()
		for path := range strings.FieldsSeq(paths) {
			testenv.Must(t, os.MkdirAll(filepath.Join(dir, path), 0o700))
		}
		if err := claimDir(dir); (err == nil) != isStore {
			t.Errorf("with %q: %v", paths, err)
		}
	}
}
