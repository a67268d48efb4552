//go:build unix

package cistep

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/sys/osfile"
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

func TestOversizedFilesOfARunAreRefused(t *testing.T) {
	expectRefusal := func(file string, read func() error) {
		t.Helper()
		testenv.Must(t, os.Truncate(file, osfile.MaxListBytes+1))
		if err := read(); err == nil || !strings.Contains(err.Error(), file+" is too large: the limit is 64 MiB") {
			t.Errorf("%s: %v", file, err)
		}
	}
	dir := t.TempDir()
	h := &History{}
	testenv.Must(t, h.readFile(t.Context(), dir, "job", dir))
	expectRefusal(h.file, func() error { return h.readFile(t.Context(), dir, "job", dir) })

	event := filepath.Join(dir, "event.json")
	checkEvent := func() error { return CheckGitHubEvent(func(string) string { return event }) }
	testenv.Must(t, checkEvent()) // a missing event is no error
	testenv.Must(t, os.WriteFile(event, []byte("{}"), 0o644))
	expectRefusal(event, checkEvent)
}
