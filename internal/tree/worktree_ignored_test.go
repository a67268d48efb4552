//go:build unix

package tree

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// withPlainNames adds enough names that no rule matches for FindIgnored to ask by the rules first.
func withPlainNames(names ...string) []string {
	for i := range fewNames + 1 {
		names = append(names, fmt.Sprint("plain/", i))
	}
	return names
}

func TestFindIgnoredAnswersAsGitDoes(t *testing.T) {
	root := makeWithShell(t, `
git init -q; mkdir -p build sparse/in was-dir.o; printf '*.o\n!kept.o\nbuild/\n' >.gitignore; printf '*.log\n!again.o\n' >sparse/.gitignore
touch tracked.o build/tracked was-dir.o/a sparse/in/a; git add -f .; rm -r was-dir.o; touch was-dir.o
git update-index --skip-worktree sparse/.gitignore; rm sparse/.gitignore
git update-index --add --cacheinfo 160000,$(git hash-object .gitignore),module; mkdir module`)
	for _, c := range []struct {
		dir, names, want string
	}{
		{".", "a.c a.o kept.o tracked.o build/new build/tracked was-dir.o :odd.o module", ":odd.o a.o build/new"},
		{".", "a.log sparse/a.log sparse/in/a.log sparse/again.o", "sparse/a.log sparse/in/a.log"},
		{"sparse/in", "a a.log a.o", "a.log a.o"},
		{".", "module/a.c", "an error"},
	} {
		dir, names := filepath.Join(root.Name(), c.dir), strings.Fields(c.names)
		for _, asked := range [][]string{names, withPlainNames(names...)} {
			found, err := FindIgnored(t.Context(), dir, asked)
			got := strings.TrimSpace(strings.Join(slices.Sorted(maps.Keys(found)), " "))
			if err != nil {
				got = "an error"
			}
			if got != c.want {
				t.Errorf("%s, among %d names: got %q (%v), want %q", c.names, len(asked), got, err, c.want)
			}
		}
	}
}

// With the index, git's time is the number of names times the number of tracked files.
func TestFindIgnoredChecksOnlyMatchesAgainstTheIndex(t *testing.T) {
	root := makeWithShell(t, "git init -q; echo '*.o' >.gitignore")
	realGit, err := exec.LookPath("git")
	testenv.Must(t, err)
	bin := t.TempDir()
	script := `#!/bin/sh
case "$*" in *check-ignore*--stdin) tee -a "$0.asked" | ` + realGit + ` "$@"; exit; esac
exec ` + realGit + ` "$@"
`
	testenv.Must(t, os.WriteFile(bin+"/git", []byte(script), 0o755))
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	_, err = FindIgnored(t.Context(), root.Name(), withPlainNames("a.o"))
	testenv.Must(t, err)
	if asked, err := os.ReadFile(bin + "/git.asked"); string(asked) != "./a.o\x00" {
		t.Errorf("git has checked %q against its index: %v", asked, err)
	}
}
