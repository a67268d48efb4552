//go:build unix

package gitindex

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestIndexAgreesWithGit(t *testing.T) {
	testenv.Need(t, "git", "git")
	for _, hash := range []string{"sha1", "sha256"} {
		dir := t.TempDir()
		file := filepath.Join(dir, ".git/index")
		runScript := func(script string) string {
			cmd := exec.Command("sh", "-ec", script)
			cmd.Dir = dir
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1"}
			out, err := cmd.Output()
			testenv.Must(t, err)
			return string(out)
		}
		readIndex := func() *Index {
			data, err := os.ReadFile(file)
			testenv.Must(t, err)
			x, err := Parse(data)
			testenv.Must(t, err)
			if !bytes.Equal(x.Encode(), data) {
				t.Errorf("%s: reading and writing changes the index", hash)
			}
			for length := range data {
				if _, err := Parse(data[:length]); err == nil {
					t.Errorf("%s: the first %d bytes pass for an index", hash, length)
				}
			}
			return x
		}
		runScript("git init -q --object-format=" + hash + "; mkdir d; touch d/a d.b 'c d' sparse same; ln -s d link; git add .; git write-tree")
		before := readIndex()
		runScript("touch same; chmod +x d/a; git add .; git update-index --skip-worktree sparse; git update-index --assume-unchanged d.b")
		if got := before.ListDifferences(readIndex()); !slices.Equal(got, []string{"d.b", "d/a", "sparse"}) {
			t.Errorf("%s: the differences are %q", hash, got)
		}

		const list = "git ls-files -z --stage -v"
		listing := runScript(list)
		rebuilt := &Index{IsSHA256: before.IsSHA256}
		testenv.Must(t, rebuilt.AddListing(listing))
		testenv.Must(t, os.WriteFile(file, rebuilt.Encode(), 0o644))
		if got := runScript(list); got != listing {
			t.Errorf("%s: git reads %q, want %q", hash, got, listing)
		}
	}
}
