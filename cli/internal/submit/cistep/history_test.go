//go:build unix

package cistep

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestHistoryWithoutAHomeIsPrivate(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("HOME", "")
	t.Setenv("XDG_CACHE_HOME", "")
	checkout := t.TempDir()
	dir, err := chooseHistoryDir(t.Context(), checkout)
	testenv.Must(t, err)
	if again, err := chooseHistoryDir(t.Context(), checkout); again != dir || filepath.Dir(dir) != os.TempDir() {
		t.Errorf("one step has %s, and the next %s, %v", dir, again, err)
	}
	expectRefusal := func(what string) {
		t.Helper()
		if _, err := chooseHistoryDir(t.Context(), checkout); err == nil {
			t.Errorf("%s was accepted", what)
		}
	}
	testenv.Must(t, os.Chmod(dir, 0o777))
	expectRefusal("a directory that all may write to")
	testenv.Must(t, os.Chmod(dir, 0o700))
	if os.Chown(dir, os.Geteuid()+1, -1) == nil { // only root may
		expectRefusal("another user's directory")
	}
	testenv.Must(t, os.Remove(dir))
	testenv.Must(t, os.Symlink(t.TempDir(), dir))
	expectRefusal("a link")
}
