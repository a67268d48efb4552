package upload

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// askGit returns git's output, or that it has failed.
func askGit(dir, input string, args ...string) string {
	cmd := exec.Command("git", args...)
	cmd.Dir, cmd.Stdin = dir, strings.NewReader(input)
	out, err := cmd.Output()
	if err != nil {
		return "failed"
	}
	return string(out)
}

// describeRandomHistory returns the input for git fast-import of commits with merges and tags.
func describeRandomHistory(random *rand.Rand, commits int) string {
	var text strings.Builder
	for i := 1; i <= commits; i++ {
		fmt.Fprintf(&text, "commit refs/heads/b%d\nmark :%[1]d\ncommitter a <a@localhost> %d +0000\ndata 0\n", i, 1e9+int64(i)*60)
		if first := i - 1 - random.IntN(4); i > 1 {
			fmt.Fprintf(&text, "from :%d\n", max(first, 1))
			if second := i - 1 - random.IntN(12); random.IntN(3) == 0 && second > 0 && second != max(first, 1) {
				fmt.Fprintf(&text, "merge :%d\n", second)
			}
		}
		fmt.Fprintf(&text, "M 644 inline f%d\ndata <<END\n%d\nEND\n", random.IntN(5), i)
		switch random.IntN(14) {
		case 0:
			fmt.Fprintf(&text, "tag v%d\nfrom :%[1]d\ntagger a <a@localhost> 1 +0000\ndata 0\n", i)
		case 1:
			fmt.Fprintf(&text, "reset refs/tags/light-%d\nfrom :%[1]d\n", i)
		}
	}
	return text.String()
}

func TestExportGivesGitsOwnAnswers(t *testing.T) {
	const commits = 80
	store, rounds, shortened := newStore(t), 12, 0
	if testenv.IsShrunk(t) {
		rounds = 3
	}
	for seed := range uint64(rounds) {
		dir, random := t.TempDir(), rand.New(rand.NewPCG(seed, 0))
		askGit(dir, "", "init", "--quiet", "--object-format="+[]string{"sha1", "sha1", "sha256"}[seed%3])
		if askGit(dir, describeRandomHistory(random, commits), "fast-import", "--quiet") == "failed" {
			t.Fatal("git fast-import has failed")
		}
		for range 3 { // the later exports build on the earlier
			askGit(dir, "", "checkout", "--quiet", fmt.Sprint("b", commits-random.IntN(20)))
			askGit(dir, "", "branch", "--force", "main", fmt.Sprint("b", commits-random.IntN(20)))
			r, err := Send(t.Context(), store, Options{Dir: dir, WithGit: true})
			testenv.Must(t, err)
			export := store.unpackTree(t, r.Layers)
			for _, question := range []string{"describe", "describe --tags --long", "merge-base --all HEAD main", "diff main HEAD", "diff main...HEAD",
				"rev-list --left-right --count main...HEAD", "log -1", "branch --show-current"} {
				if got, want := askGit(export, "", strings.Fields(question)...), askGit(dir, "", strings.Fields(question)...); got != want {
					t.Errorf("seed %d: git %s says %q, want %q", seed, question, got, want)
				}
			}
			if askGit(export, "", "rev-list", "--count", "HEAD") != askGit(dir, "", "rev-list", "--count", "HEAD") {
				shortened++
			}
		}
	}
	if shortened == 0 {
		t.Error("every export has the whole history")
	}
}

func TestExportIsMadeAgainAfterDamage(t *testing.T) {
	store, dir := newStore(t), t.TempDir()
	askGit(dir, "", "init", "--quiet")
	askGit(dir, describeRandomHistory(rand.New(rand.NewPCG(1, 0)), 3), "fast-import", "--quiet")
	askGit(dir, "", "checkout", "--quiet", "b3")
	cache, err := os.UserCacheDir()
	testenv.Must(t, err)
	for range 2 {
		r, err := Send(t.Context(), store, Options{Dir: dir, WithGit: true})
		testenv.Must(t, err)
		if got, want := askGit(store.unpackTree(t, r.Layers), "", "log", "-1"), askGit(dir, "", "log", "-1"); got != want {
			t.Fatalf("git log says %q, want %q", got, want)
		}
		packs, err := filepath.Glob(cache + "/weir/uploads/*/export/.git/objects/pack/*.pack")
		testenv.Must(t, err)
		testenv.Must(t, errors.Join(os.Chmod(packs[0], 0o600), os.Remove(packs[0])))
	}
}
