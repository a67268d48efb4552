package osfile

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestWriteFollowsNoLink(t *testing.T) {
	t.Chdir(t.TempDir())
	testenv.Must(t, errors.Join(os.WriteFile("other", []byte("kept"), 0o600), os.Symlink("other", "file"), os.Symlink("other", "file"+TempSuffix)))
	testenv.Must(t, ReplaceFile("file", []byte("new")))
	if got, err := os.ReadFile("other"); string(got) != "kept" {
		t.Errorf("the links' target has %q (%v)", got, err)
	}
}

func TestFindTargetFollowsLinks(t *testing.T) {
	t.Chdir(t.TempDir())
	testenv.Must(t, errors.Join(os.MkdirAll("a/b", 0o700), os.WriteFile("a/file", nil, 0o600), os.Symlink("a/b", "deep"),
		os.Symlink("../file", "a/b/up"), os.Symlink("deep/up", "twice"), os.Symlink("a/missing", "dangling"), os.Symlink("new", "beside")))
	for path, want := range map[string]string{"new": "new", "a/file": "a/file", "twice": "a/file", "dangling": "a/missing", "beside": "new"} {
		if got, err := FindTarget(path); got != want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", path, got, err, want)
		}
	}
}

func TestSpecialFilesAreNeverReplaced(t *testing.T) {
	t.Chdir(t.TempDir())
	deleted, err := CreateNameless(".", "open")
	testenv.Must(t, err)
	defer deleted.Close()
	testenv.Must(t, errors.Join(syscall.Mkfifo("pipe", 0o600), os.Symlink("pipe", "link"), os.Symlink(fmt.Sprint("/proc/self/fd/", deleted.Fd()), "nameless")))
	for _, path := range []string{"pipe", "link", "nameless"} {
		if _, err := FindTarget(path); !errors.Is(err, ErrNotRegular) {
			t.Errorf("FindTarget(%q): %v", path, err)
		}
	}
	if err := ReplaceFile("pipe", nil); !errors.Is(err, ErrNotRegular) {
		t.Errorf("ReplaceFile: %v", err)
	}
}
