//go:build linux

package git

import (
	"fmt"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// A warm checkout does not list the refs of pull requests, but still sees each change of the
// default branch.
func TestServerRefsSkipPullRequests(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for _, newest := range []bool{true, false} {
		s, b := newServer(t), newFixture(t)
		s.newest.Store(newest)
		b.tags = true
		r := s.repo(t, "project")
		commit := r.commitAndPush("file", "one")
		r.push("refs/heads/next")
		r.push("refs/heads/nächste")
		pulls := make([]ref, 2*maxOtherRefs)
		for i := range pulls {
			pulls[i] = ref{name: fmt.Sprintf("refs/pull/%05d/head", i), hash: commit}
		}
		testenv.Must(t, writePackedRefs(r.bare, pulls))
		b.mustCheckout(t, r.url, commit)
		sent := s.countBytesSent()
		for _, branch := range []string{"main", "next", "nächste"} {
			r.git("--git-dir="+r.bare, "symbolic-ref", "HEAD", branchPrefix+branch)
			dir, _ := b.mustCheckout(t, r.url, commit)
			if got := gitOutput(t, dir, "symbolic-ref", "refs/remotes/origin/HEAD"); got != originPrefix+branch {
				t.Errorf("protocol 2 is %v: origin/HEAD is %s, want %s", newest, got, branch)
			}
			if n := sent.Swap(0); newest && branch != "nächste" && n > 2000 {
				t.Errorf("the server sent %d bytes", n)
			}
		}
	}
}
