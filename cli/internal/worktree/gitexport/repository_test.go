//go:build unix

package gitexport_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestSettingsMeanWhatGitSays(t *testing.T) {
	dir := forge{T: t}.checkOut("git init -q .")
	for _, assignment := range []string{"", "=", "= true", "= FALSE", "= Yes", "= no", "= on", "= Off", "= 0", "= 00", "= 1", "= -2"} {
		config := "[core]\nautocrlf " + assignment + "\nfileMode " + assignment + "\n"
		testenv.Must(t, os.WriteFile(filepath.Join(dir, ".git", "config"), []byte(config), 0o600))
		all, err := gitexport.ReadRepositories(t.Context(), dir, []string{""})
		testenv.Must(t, err)
		want := askGit(dir, "", "config", "--bool", "core.autocrlf") == "true\n"
		if r := all[0]; r.ConvertsLineEnds != want || r.IgnoresModes == want {
			t.Errorf("%q gives %+v, but git says %v", assignment, r, want)
		}
	}
}
