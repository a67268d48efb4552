//go:build unix

package dirsync

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

const describeGit = "git ls-files --stage -v; git for-each-ref"

func (f *fixture) expectGitDifference(want string) {
	f.Helper()
	warning, err := f.DescribeGitDifference(f.root)
	testenv.Must(f, err)
	f.expectText(warning, want)
}

func TestGitIsSetAsideAndPutBack(t *testing.T) {
	for script, warning := range map[string]string{
		"git status; git gc -q":                               "",
		"git stash -q; git stash pop -q":                      `what is staged of "a":`,
		"git rm -q --cached b":                                `what is staged of "b":`,
		"rm .git/index":                                       "git's index:",
		"git update-index --index-version 4; git reset -q":    "git's index:",
		"git tag -am new v2; git pack-refs --all":             `"refs/tags/v2":`,
		"git branch -qD old/one; git branch old":              `"refs/heads/old", "refs/heads/old/one":`,
		"git gc -q; git branch -qD old/one; git tag -fam a v": `"refs/heads/old/one", "refs/tags/v":`,
	} {
		t.Run(script, func(t *testing.T) {
			f := newFixture(t, "echo 1 | tee a >b")
			f.runHere("git tag v; git branch old/one; echo 2 >a; git add a")
			f.beginCommand()
			f.runThere(script)
			shells := f.runThere(describeGit)
			f.expectGitDifference(warning)

			testenv.Must(t, f.SetGitAside(f.root, t.TempDir(), nil))
			f.expectThere(describeGit, f.runHere(describeGit))
			f.expectGitDifference("")

			testenv.Must(t, f.PutGitBack(f.root, t.TempDir(), nil))
			f.expectThere(describeGit, shells)
		})
	}
}

func TestPutGitBackKeepsARefThatHasMovedMeanwhile(t *testing.T) {
	f := newFixture(t, "echo 1 >a")
	f.beginCommand()
	f.runThere("git branch work")
	testenv.Must(t, f.SetGitAside(f.root, t.TempDir(), nil))
	f.runThere("git branch work $(git commit-tree -m joined HEAD^{tree})")
	testenv.Must(t, f.PutGitBack(f.root, t.TempDir(), nil))
	f.expectThere("git log --format=%s work", "joined\n")
}
