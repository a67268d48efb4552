//go:build unix

package gitexport_test

import (
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
)

func TestCheckoutSeesEditsThatGitStatusHides(t *testing.T) {
	const assume, skip = "git update-index --assume-unchanged in/a; ", "git update-index --skip-worktree in/a; "
	const submodule = "git clone -q $URL lib; git add lib; git commit -qm lib; cd lib; "
	uploadtest.NewStore(t) // hides the user's configuration
	f := newForge(t)
	for script, want := range uploadtest.SelectCases(t, map[string]bool{
		assume + "touch in/a":               false,
		assume + "echo in 4 >in/a":          true,
		assume + "rm in/a":                  true,
		assume + "chmod +x in/a":            true,
		skip:                                false,
		skip + "echo x >in/a":               true,
		submodule + assume:                  false,
		submodule + assume + "echo x >in/a": true,
		"git sparse-checkout set in":        false,
		"git config core.autocrlf true; rm in/a; git checkout .; " + assume: false,
		"git config core.ignoreStat true; " + assume + "echo x >in/a":       true,
	}, skip, assume+"echo in 4 >in/a") {
		if got := gitexport.DescribeCheckout(t.Context(), f.checkOut("git clone $URL .; "+script)).Modified; got != want {
			t.Errorf("%s: modified is %v, want %v", script, got, want)
		}
	}
}
