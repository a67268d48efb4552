//go:build linux

package git

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// cloneDir is the one clone of the cache.
func (b *fixture) cloneDir(t *testing.T) string {
	t.Helper()
	dirs, err := filepath.Glob(filepath.Join(b.dir, "*.git"))
	if err != nil || len(dirs) != 1 {
		t.Fatalf("clones: %v, %v", dirs, err)
	}
	return dirs[0]
}

func write(t *testing.T, file, content string) {
	t.Helper()
	testenv.Must(t, os.MkdirAll(filepath.Dir(file), 0o755))
	_ = os.Chmod(file, 0o644)
	testenv.Must(t, os.WriteFile(file, []byte(content), 0o644))
}

// TestCrashLeftovers damages a clone in the ways that a crash can.
func TestCrashLeftovers(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	one := r.commitAndPush("file", "one", "big", strings.Repeat("some text to pack ", 500))
	b.mustCheckout(t, r.url, one)
	two := r.commitAndPush("file", "two")
	clone, sound := b.cloneDir(t), t.TempDir()
	testenv.Must(t, os.CopyFS(sound, os.DirFS(clone)))
	packs := func(t *testing.T, clone string) []string {
		files, _ := filepath.Glob(filepath.Join(clone, "objects/pack/*.pack"))
		if len(files) == 0 {
			t.Fatal("the clone has no pack")
		}
		return files
	}
	for name, harm := range map[string]func(t *testing.T, clone string){
		"stale locks": func(t *testing.T, clone string) {
			for _, file := range []string{"HEAD.lock", "config.lock", "packed-refs.lock",
				"shallow.lock", "refs/weir/x.lock", "gc.pid", "objects/pack/tmp_pack_1"} {
				write(t, filepath.Join(clone, file), "")
			}
		},
		"half a clone": func(t *testing.T, clone string) { write(t, clone+".new/HEAD", "nonsense") },
		"empty head":   func(t *testing.T, clone string) { write(t, filepath.Join(clone, "HEAD"), "") },
		"bad config":   func(t *testing.T, clone string) { write(t, filepath.Join(clone, "config"), "[core\x00") },
		"no config":    func(t *testing.T, clone string) { os.Remove(filepath.Join(clone, "config")) },
		"no objects":   func(t *testing.T, clone string) { os.RemoveAll(filepath.Join(clone, "objects")) },
		"nothing":      func(t *testing.T, clone string) { os.RemoveAll(clone) },
		"a file":       func(t *testing.T, clone string) { os.RemoveAll(clone); write(t, clone, "") },
		"empty packs": func(t *testing.T, clone string) {
			for _, pack := range packs(t, clone) {
				write(t, pack, "")
			}
		},
		"short packs": func(t *testing.T, clone string) {
			for _, pack := range packs(t, clone) {
				data, err := os.ReadFile(pack)
				testenv.Must(t, err)
				write(t, pack, string(data[:len(data)/2]))
			}
		},
		"bad refs": func(t *testing.T, clone string) {
			refs, _ := filepath.Glob(filepath.Join(clone, "refs/weir/*"))
			for _, ref := range refs {
				write(t, ref, "")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, dir := range []string{clone, clone + partialSuffix} {
				testenv.Must(t, os.RemoveAll(dir))
			}
			testenv.Must(t, os.CopyFS(clone, os.DirFS(sound)))
			harm(t, clone)
			dir, _ := b.mustCheckout(t, r.url, two)
			wantFile(t, dir, "file", "two")
			dir, _ = b.mustCheckout(t, r.url, one)
			wantFile(t, dir, "file", "one")
		})
	}
}

// TestCancelledFetch cancels a hanging fetch; the next one must still work.
func TestCancelledFetch(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	commit := r.commitAndPush("file", "x")
	ctx, cancel := context.WithCancelCause(t.Context())
	gone := errors.New("gone")
	hang := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel(gone)
		<-r.Context().Done() // the client has hung up
	})
	s.before.Store(&hang)
	if _, _, err := b.checkout(ctx, r.url, commit); !errors.Is(err, gone) {
		t.Errorf("got %v", err)
	}
	s.before.Store(nil)
	b.mustCheckout(t, r.url, commit)
}

// TestDamagedFilesOfAClone empties or halves each file of a clone in turn. The next checkout must be as before.
func TestDamagedFilesOfAClone(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	r := newServer(t).repo(t, "project")
	r.commitAndPush("file", "one")
	r.git("tag", "-a", "-m", "first", "v1")
	r.git("push", "--quiet", r.bare, "v1")
	commit := r.commitAndPush("file", "two")
	for _, isBare := range []bool{false, true} {
		b := newFixture(t)
		b.bare, b.tags = isBare, !isBare
		describeCheckout := func() string {
			dir, log, err := b.checkout(t.Context(), r.url, commit)
			if err != nil {
				return fmt.Sprint(err, log)
			}
			output, err := exec.Command("git", "-c", "safe.directory=*", "-C", dir, "log", "--all", "--format=%H %D", "--patch").CombinedOutput()
			return fmt.Sprint(string(output), err)
		}
		want := describeCheckout()
		clone, sound := b.cloneDir(t), t.TempDir()
		err := errors.Join(os.CopyFS(sound, os.DirFS(clone)), fs.WalkDir(os.DirFS(sound), ".", func(name string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			whole, err := os.ReadFile(filepath.Join(sound, name))
			for _, size := range slices.Compact([]int{0, len(whole) / 2}) {
				err = errors.Join(err, os.RemoveAll(clone), os.CopyFS(clone, os.DirFS(sound)))
				write(t, filepath.Join(clone, name), string(whole[:size]))
				if got := describeCheckout(); got != want {
					t.Errorf("without history: %v; %s has %d of %d bytes:\n%s\nwant:\n%s", isBare, name, size, len(whole), got, want)
				}
			}
			return err
		}))
		if err != nil || !strings.Contains(want, "+two") {
			t.Fatal(err, want)
		}
	}
}
