//go:build unix

package gitexport_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// A kept export remembers which refs are pushed, and follows moved branches without a new plan. A new export does neither.
func TestKeptExportAtADeskHasTheRefsOfANewOne(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	omitOlderFiles(t)
	store, f := uploadtest.NewStore(t), newForge(t)
	f.runScript(f.dir, "head -c 300000 /dev/urandom >large; commit large; git config receive.denyCurrentBranch ignore")
	desk := f.checkOut("git clone $URL .; git branch shared origin/fix; git tag -am own own origin/stale")
	sendRepository(t, store, upload.Options{Dir: desk})
	for i, c := range []struct {
		atForge, atDesk string
		has, lacks      string // refs
	}{
		{"git checkout fix; commit f4", "git fetch", "refs/heads/shared", ""},
		{"git checkout -b new v1; commit n1; commit n2", "git fetch origin new", "refs/remotes/origin/new", ""},
		{"git checkout --detach; commit detached", "git fetch origin HEAD", "refs/tags/own", ""},
		{"true", "git checkout -b mine; commit private; git checkout main", "", "refs/heads/mine"},
		{"true", "git push origin mine", "refs/heads/mine", ""},
		{"git checkout -B fix release; commit rewritten", "git fetch", "", "refs/heads/shared"},
		{"git branch -f stale stale~", "git fetch", "", "refs/tags/own"},
		{"git branch -D new", "git fetch --prune", "", "refs/remotes/origin/new"},
	} {
		f.runScript(f.dir, c.atForge)
		f.runScript(desk, c.atDesk)
		store.Sent = 0
		kept := sendRepository(t, store, upload.Options{Dir: desk})
		if store.Sent > 100_000 {
			t.Errorf("after %q, weir has sent %d bytes", c.atDesk, store.Sent)
		}
		fresh := sendRepository(t, store, upload.Options{Dir: desk, Place: fmt.Sprint("new ", i)})
		compareAnswers(t, kept, fresh, "for-each-ref", "log --all --format=%H", "log --format=%H FETCH_HEAD")
		compareAnswers(t, kept, desk, "log --remotes --format=%H", "diff --name-only --no-renames HEAD origin/fix")
		refs := strings.Fields(askGit(kept, "", "for-each-ref", "--format=%(refname)"))
		if (c.has != "" && !slices.Contains(refs, c.has)) || slices.Contains(refs, c.lacks) {
			t.Errorf("after %+v, the job has the refs %s", c, refs)
		}
	}
}
