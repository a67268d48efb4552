//go:build unix

package upload

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// expectUpload sends a directory, and checks the names of the files that arrive.
func expectUpload(t *testing.T, store *uploadtest.MemoryStore, dir string, want ...string) {
	t.Helper()
	r, err := Send(t.Context(), store, Options{Dir: dir})
	testenv.Must(t, err)
	if got := slices.Sorted(maps.Keys(uploadtest.ReadTree(t, store.UnpackTree(t, r.Layers)))); !slices.Equal(got, want) {
		t.Errorf("the upload has %q, want %q", got, want)
	}
}

func TestUploadOfParentIgnoresHowTheShellGotThere(t *testing.T) {
	store, dir := uploadtest.NewStore(t), t.TempDir()
	uploadtest.WriteFiles(t, dir, "1", "other", "real/sub/a")
	testenv.Must(t, os.Symlink("real/sub", dir+"/link"))
	t.Chdir(dir + "/link")
	expectUpload(t, store, "..", "sub/a")
	expectUpload(t, store, dir+"/link/..", "sub/a")
}

func TestUploadLeavesOutItsOwnState(t *testing.T) {
	store := uploadtest.NewStore(t)
	dir := os.Getenv("HOME")
	uploadtest.WriteFiles(t, dir, "1", "a")
	expectUpload(t, store, dir, "a")
	expectUpload(t, store, dir, "a")
}

func TestUploadWorksWithoutItsState(t *testing.T) {
	defer func(usual time.Duration) { stateLockTimeout = usual }(stateLockTimeout)
	stateLockTimeout = time.Millisecond
	store := uploadtest.NewStore(t)
	dir, err := ResolveDir(t.TempDir())
	testenv.Must(t, err)
	uploadtest.WriteFiles(t, dir, "1", "a")
	state, unlock, err := lockStateDir(t.Context(), dir, "")
	testenv.Must(t, err)
	expectUpload(t, store, dir, "a") // the state is locked, as by a suspended weir
	unlock()

	testenv.Must(t, errors.Join(os.Chmod(state, 0o500), os.WriteFile(filepath.Join(dir, "b"), nil, 0o644)))
	defer func() { testenv.Must(t, os.Chmod(state, 0o700)) }()
	expectUpload(t, store, dir, "a", "b")
}
