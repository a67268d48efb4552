//go:build linux

package jobdir

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

func TestDatingLeavesCheckoutClean(t *testing.T) {
	testenv.NeedRoot(t)
	for _, format := range []string{"sha1", "sha256"} {
		checkout, lib := filepath.Join(t.TempDir(), "checkout"), t.TempDir()
		must(t, os.Mkdir(checkout, 0o755))
		shell := func(script string) string {
			t.Helper()
			cmd := exec.Command("sh", "-ec",
				`git() { command git -c safe.directory='*' -c protocol.file.allow=always -c user.name=a -c user.email=a@b "$@"; }; `+script)
			cmd.Dir = checkout
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_DEFAULT_HASH=" + format, "LIB=" + lib}
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			return string(out)
		}
		// Make the index record another owner for the files, as after a checkout by the job user.
		shell(`git init -q "$LIB"; echo 1 >"$LIB/f"; git -C "$LIB" add f; git -C "$LIB" commit -qm one
			git init -q; mkdir d; echo 1 >d/file; echo 1 >"$(printf 'caf\351')"; echo 1 >changed; ln -s d link; git submodule -q add "$LIB" d/lib
			git add .; git commit -qm one; chown -h 65534:65534 d/file caf* changed link d/lib/f
			git update-index --refresh; git -C d/lib update-index --refresh; echo 22 >changed`)
		a := &Attempt{Dir: filepath.Dir(checkout), area: &Area{use: Container}, tree: jobtree.Tree{Root: filepath.Dir(checkout), Dir: "checkout"}}
		must(t, tree.Reown(checkout, 0, 0, nil))
		must(t, a.listTrackedFiles())
		must(t, a.dateSources(t.Context(), io.Discard))
		// The file must be older than the index, or git would compare its content.
		shell(`[ "$(stat -c %Y d/file)" -lt "$(stat -c %Y .git/index)" ]`)
		if dirty := shell(`git diff-index --name-only HEAD --; git -C d/lib diff-index --name-only HEAD --`); dirty != "changed\n" {
			t.Errorf("%s: git reports these files as modified:\n%s", format, dirty)
		}
	}
}
