//go:build linux

package owndir

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func modeOf(t *testing.T, path string) os.FileMode {
	t.Helper()
	info, err := os.Stat(path)
	testenv.Must(t, err)
	return info.Mode().Perm()
}

var layout = Layout{Mode: 0o711, Holds: Named(`own-\d`)}

func TestMakeForKeysIgnoresOnlyANewDirectory(t *testing.T) {
	existing := t.TempDir()
	for dir, isIgnored := range map[string]bool{existing: false, filepath.Join(existing, "a", "tls"): true} {
		if err := MakeForKeys(dir); err != nil {
			t.Fatal(err)
		}
		if rules, _ := os.ReadFile(filepath.Join(dir, IgnoreFile)); strings.HasSuffix(string(rules), "\n*\n") != isIgnored {
			t.Errorf("%s has the rules %q", dir, rules)
		}
	}
}

func TestClaimTakesOnlyWhatIsWeirs(t *testing.T) {
	for entries, taken := range map[string]bool{"": true, "lost+found": true, "own-1 own-2": true, "own-1 thesis": false, "own-12": false, ".hidden": false} {
		dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
		testenv.Must(t, errors.Join(os.Chmod(dir, 0o750), os.Symlink(dir, link)))
		for name := range strings.FieldsSeq(entries) {
			testenv.Must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		}
		for _, path := range []string{link, dir} {
			err := layout.Claim(path)
			_, refused := errors.AsType[*RefusedError](err)
			if refused == taken || isMarked(dir) != taken || (modeOf(t, dir) == 0o711) != taken {
				t.Errorf("with %q: error %v, marked %t, mode %v", entries, err, isMarked(dir), modeOf(t, dir))
			}
		}
	}
}

func TestClaimIgnoresUmaskAndRemembers(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "parent", "new")
	defer syscall.Umask(syscall.Umask(0o077))
	testenv.Must(t, layout.Claim(dir))
	if own, parent := modeOf(t, dir), modeOf(t, filepath.Dir(dir)); own != 0o711 || parent != 0o755 {
		t.Errorf("the directory has mode %v, its parent %v", own, parent)
	}
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "later"), nil, 0o600))
	testenv.Must(t, layout.Claim(dir))
}

func TestRemoveAllStopsAtLinksAndMounts(t *testing.T) {
	dir, other := filepath.Join(t.TempDir(), "with blank"), t.TempDir()
	kept, point := filepath.Join(other, "kept"), filepath.Join(dir, "disk")
	testenv.Must(t, errors.Join(os.MkdirAll(point, 0o700), os.WriteFile(kept, nil, 0o600), os.Symlink(other, filepath.Join(dir, "link"))))
	t.Run("mount", func(t *testing.T) {
		testenv.Slow(t, "makes namespaces or mounts")
		runtime.LockOSThread() // never unlocked, so the namespace ends with the test
		if err := syscall.Unshare(syscall.CLONE_NEWNS); err != nil {
			testenv.Missing(t, "this test needs a mount namespace: "+err.Error())
		}
		testenv.Must(t, syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
		testenv.Must(t, syscall.Mount(other, point, "", syscall.MS_BIND, ""))
		if err := RemoveAll(dir); err == nil || !strings.Contains(err.Error(), "mounted at") {
			t.Errorf("have %v, want a refusal", err)
		}
		testenv.Must(t, syscall.Unmount(point, 0))
	})
	testenv.Must(t, RemoveAll(dir))
	if _, err := os.Stat(kept); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("the directory is still there")
	}
}
