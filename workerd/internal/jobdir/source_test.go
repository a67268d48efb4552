//go:build linux

package jobdir

import (
	"os/exec"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestRemoveGitDirs(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ script, want string }{
		{"mkdir -p .git/objects src; touch src/a", "./src/a\n"},
		{"mkdir -p .git/modules lib/inner; touch .gitmodules lib/.git lib/inner/.git lib/a", "./.gitmodules\n./lib/a\n"},
	} {
		checkout := t.TempDir()
		runScript := func(script string) string {
			cmd := exec.Command("sh", "-ec", script)
			cmd.Dir = checkout
			out, err := cmd.Output()
			testenv.Must(t, err)
			return string(out)
		}
		runScript(c.script)
		testenv.Must(t, removeGitDirs(checkout))
		if got := runScript("find . -type f -o -name .git | LC_ALL=C sort"); got != c.want {
			t.Errorf("after %q, the checkout has %q, want %q", c.script, got, c.want)
		}
	}
}
