//go:build linux

package git

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func packsIn(gitDir string) []string { return (&clone{bare: gitDir}).listPacks() }

// listObjects returns the hashes of all objects of a type in a repository, reachable or not.
func listObjects(t *testing.T, dir, kind string) (hashes []string) {
	t.Helper()
	for line := range strings.Lines(gitOutput(t, dir, "cat-file", "--batch-all-objects", "--batch-check")) {
		if fields := strings.Fields(line); fields[1] == kind {
			hashes = append(hashes, fields[0])
		}
	}
	return hashes
}

// A checkout gets copies of its own clone's packs. It has nothing of a fork with the same name,
// and what it does to its packs does not reach the next job.
func TestPacksAreCopied(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	r, fork := s.repo(t, "project"), s.repo(t, "fork/project")
	first := r.commitAndPush("file", "one")
	b.mustCheckout(t, r.url, first)
	clone := b.cloneDir(t)
	b.mustCheckout(t, fork.url, fork.commitAndPush("file", "private"))
	second := r.commitAndPush("file", "two")
	for range 2 {
		dir, _ := b.mustCheckout(t, r.url, second)
		if got, want := packsIn(dir+"/.git"), packsIn(clone); len(got) != 2 || !slices.Equal(got, want) {
			t.Errorf("the checkout has the packs %v, the clone has %v", got, want)
		}
		if got := listObjects(t, dir, "commit"); !slices.Equal(got, slices.Sorted(slices.Values([]string{first, second}))) {
			t.Errorf("the checkout has the commits %v", got)
		}
		for _, pack := range packsIn(dir + "/.git") {
			write(t, filepath.Join(dir, ".git", pack+".pack"), "overwritten by the job")
		}
		gitOutput(t, clone, "fsck", "--strict")
	}
}

// Damage to the history is repaired too, although the checkout itself would not read it.
func TestPacksAreVerified(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	flipByte := func(file string) {
		data, err := os.ReadFile(file)
		testenv.Must(t, err)
		data[len(data)-45]++
		write(t, file, string(data))
	}
	for name, harm := range map[string]func(pack string){
		"pack":       func(pack string) { flipByte(pack + ".pack") },
		"index":      func(pack string) { flipByte(pack + ".idx") },
		"lost pack":  func(pack string) { os.Remove(pack + ".pack") },
		"lost index": func(pack string) { os.Remove(pack + ".idx") },
	} {
		s, b := newServer(t), newFixture(t)
		r := s.repo(t, "project")
		b.mustCheckout(t, r.url, r.commitAndPush("file", "one"))
		old := filepath.Join(b.cloneDir(t), packsIn(b.cloneDir(t))[0])
		second := r.commitAndPush("file", "two")
		b.mustCheckout(t, r.url, second)
		harm(old)
		dir, log := b.mustCheckout(t, r.url, second)
		if !strings.Contains(log, "was damaged") {
			t.Errorf("%s: log %q", name, log)
		}
		gitOutput(t, dir, "fsck", "--strict")
	}
}

// Many fetches leave few packs, and no commit is lost or fetched again.
func TestPacksStayFew(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s := newServer(t)
	r := s.repo(t, "project")
	with, without := newFixture(t), newFixture(t)
	without.bare = true
	var commits []string
	for i := range maxPacks + 2 {
		commits = append(commits, r.commitAndPush("file", fmt.Sprint(i)))
	}
	for _, b := range []*fixture{with, without} {
		for _, commit := range commits {
			request := Request{URL: r.url, Commits: []string{commit}, Bare: b.bare}
			testenv.Must(t, b.Prepare(t.Context(), request, t.TempDir(), &strings.Builder{}))
		}
		if packs := packsIn(b.cloneDir(t)); len(packs) > 4 {
			t.Errorf("without history is %v: %d packs", b.bare, len(packs))
		}
		dir, log := b.mustCheckout(t, r.url, commits[3])
		wantFile(t, dir, "file", "3")
		if strings.Contains(log, "Fetching") {
			t.Errorf("without history is %v: log %q", b.bare, log)
		}
		gitOutput(t, b.cloneDir(t), "fsck", "--strict")
	}
}

// Earlier releases kept no list of packs, and their git gc left unreachable commits as loose objects.
func TestPacksOfEarlierReleases(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	first, second := r.commitAndPush("file", "one"), r.commitAndPush("file", "two")
	b.mustCheckout(t, r.url, second)
	clone := b.cloneDir(t)
	testenv.Must(t, os.Remove(filepath.Join(clone, packList)))
	gitOutput(t, clone, "update-ref", "refs/weir/"+second, first)
	gitOutput(t, clone, "-c", "gc.cruftPacks=false", "gc", "--quiet")
	if counts := gitOutput(t, clone, "count-objects"); strings.HasPrefix(counts, "0 ") {
		t.Fatalf("the clone has %s", counts)
	}
	dir, log := b.mustCheckout(t, r.url, second)
	wantFile(t, dir, "file", "two")
	if strings.Contains(log, "Fetching") {
		t.Errorf("log %q", log)
	}
	gitOutput(t, dir, "fsck", "--strict")
}
