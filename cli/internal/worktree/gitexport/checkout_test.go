//go:build unix

package gitexport_test

import (
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestUploadCompletesCheckoutWithUntrackedFiles(t *testing.T) {
	const submodule = "git clone -q $URL lib; git add lib; git commit -qm lib; "
	const newFile, nested = "touch new", "git clone -q $URL nested"
	store := uploadtest.NewStore(t)
	f := newForge(t)
	for script, want := range uploadtest.SelectCases(t, map[string]bool{
		"": false,
		"mkdir -p .git/info; echo new >.git/info/exclude; touch new": false,
		"mkdir empty": false,
		newFile:       true,
		"git config status.showUntrackedFiles no; touch new": true,
		submodule:                   false,
		submodule + "touch lib/new": true,
		"mkdir dir; touch dir/new":  true,
		nested:                      true,
		"git init -q nested":        true,
		"echo x >in/a":              true,
		"cp in/a .git/a; echo x >in/a; cp .git/a in/a": false,
	}, newFile, nested) {
		dir := f.checkOut("git clone $URL .; " + script)
		checkout := gitexport.DescribeCheckout(t.Context(), dir, "")
		sent, err := upload.Send(t.Context(), store, upload.Options{Dir: dir, EmptyDirs: true})
		testenv.Must(t, err)
		sent.CompleteCheckout(checkout)
		if checkout.Modified != want {
			t.Errorf("%q: modified is %v, want %v", script, checkout.Modified, want)
		}
	}
}

func TestSuspectDoesNotChangeTheDescription(t *testing.T) {
	uploadtest.NewStore(t) // hides the user's configuration
	f := newForge(t)
	for script, want := range map[string]bool{"touch in/a": false, "echo x >in/a": true} {
		dir := f.checkOut("git clone $URL .; " + script)
		for _, suspect := range []string{"in/a", "missing", ":(bad)*"} {
			if got := gitexport.DescribeCheckout(t.Context(), dir, suspect).Modified; got != want {
				t.Errorf("%s, with the suspect %s: modified is %v, want %v", script, suspect, got, want)
			}
		}
	}
}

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
		if got := gitexport.DescribeCheckout(t.Context(), f.checkOut("git clone $URL .; "+script), "in/a").Modified; got != want {
			t.Errorf("%s: modified is %v, want %v", script, got, want)
		}
	}
}
