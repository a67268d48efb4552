//go:build unix

package upload

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/sendrule"
)

func needUsualUmask(t *testing.T) {
	mask := syscall.Umask(0o077)
	syscall.Umask(mask)
	if mask&0o044 == 0o044 {
		t.Skip("no file is private under this umask")
	}
}

func TestDoubtfulFilesAreUntrackedInTheirOwnRepository(t *testing.T) {
	needUsualUmask(t)
	dir := t.TempDir()
	script := exec.Command("sh", "-ec", `git init -q; git init -q nested; mkdir dir; echo ignored >.gitignore
		touch 'a b' tracked ignored named dir/key nested/tracked nested/key; chmod 600 'a b' tracked ignored named */key nested/tracked
		git add .gitignore tracked; git -C nested add tracked; touch nested/out open; ln -s open link`)
	script.Dir = dir
	testenv.Must(t, script.Run())
	expect := func(isInCI bool, want ...string) {
		t.Helper()
		store := uploadtest.NewStore(t)
		_, err := Send(t.Context(), store, Options{Dir: dir, Include: []string{"named"}, IsInCI: isInCI})
		refusal, ok := errors.AsType[*DoubtfulError](err)
		if !ok || store.Sent > 0 {
			t.Fatalf("sent %d bytes, with error %v", store.Sent, err)
		}
		var got []string
		for _, f := range refusal.Files {
			got = append(got, f.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("in CI %v: %q are doubtful, want %q", isInCI, got, want)
		}
	}
	expect(false, "a b", "dir/key", "nested/key")
	expect(true, "a b", "dir/key", "link", "nested/key", "nested/out", "open")
	testenv.Must(t, sendrule.RecordWritten(t.Context(), dir, []string{"a b", "link", "nested/out", "open"}))
	expect(true, "a b", "dir/key", "nested/key")
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "open"), []byte("hush"), 0o644))
	expect(true, "a b", "dir/key", "nested/key", "open")
}
