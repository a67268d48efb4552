package client

import (
	"os/exec"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestProjectDoesNotDependOnPasswordInOrigin(t *testing.T) {
	identify := func(origin string) string {
		dir := t.TempDir()
		for _, args := range [][]string{{"init", "-q"}, {"remote", "add", "origin", origin}} {
			testenv.Must(t, exec.Command("git", append([]string{"-C", dir}, args...)...).Run())
		}
		hint, project := IdentifyProject(t.Context(), dir)
		return hint + " #" + project
	}
	for _, origin := range []string{
		"https://example.org/team/app.git",
		"https://token@example.org/team/app.git",
		"https://gitlab-ci-token:first@example.org/team/app.git",
		"https://gitlab-ci-token:se@c%ond@example.org:8443/team/app",
	} {
		if got, want := identify(origin), "example.org/team/app #"; got != want {
			t.Errorf("%s is the project %q, want %q", origin, got, want)
		}
	}
}
