//go:build linux

package git

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
)

// checkOutChanges does what an executor does, and returns the directory with the changed files.
func (b *fixture) checkOutChanges(t *testing.T, url, base, commit string) (dir string, _ error) {
	t.Helper()
	dir = filepath.Join(b.work, commit)
	if _, err := b.PrepareChanges(t.Context(), Request{URL: url, Commits: []string{commit}, Bare: true}, []string{base}, dir, io.Discard); err != nil {
		return dir, err
	}
	if b.jobUser != nil {
		testenv.Must(t, tree.Reown(dir, nobody, nobody, nil))
	}
	return dir, b.CheckOutChanges(t.Context(), Place{Dir: dir, Hide: []string{b.work}, Keep: dir})
}

// An update never has a pointer in place of its file, nor depends on a commit that the clone has lost.
func TestChangesNeedWholeCheckout(t *testing.T) {
	needLFS(t)
	s, b := newServer(t), newFixture(t)
	l, r := s.startLFS(), s.repo(t, "project")
	first := r.commitAndPush(".gitattributes", tracked, "a.bin", l.pointer("one", true), "plain", "1")
	b.bare = true
	b.mustCheckout(t, r.url, first)
	second := r.commitAndPush("plain", "2")
	dir, err := b.checkOutChanges(t, r.url, first, second)
	testenv.Must(t, err)
	wantFile(t, dir, "plain", "2")
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 2 {
		t.Errorf("got %v, %v; want only .git and the changed file", entries, err)
	}

	third := r.commitAndPush("a.bin", l.pointer("two", true))
	for base, why := range map[string]string{second: `"a.bin" is in Git LFS`, strings.Repeat("1", len(first)): "cannot compare"} {
		testenv.Must(t, os.RemoveAll(filepath.Join(b.work, third)))
		if _, err := b.checkOutChanges(t, r.url, base, third); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("got %v, want %q", err, why)
		}
	}
}
