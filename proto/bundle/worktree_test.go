//go:build unix

package bundle

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func isolateGit(t *testing.T) {
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	for _, role := range []string{"AUTHOR", "COMMITTER"} {
		t.Setenv("GIT_"+role+"_NAME", "Test")
		t.Setenv("GIT_"+role+"_EMAIL", "test@example.com")
	}
}

func TestWorkingTreeFollowsGit(t *testing.T) {
	isolateGit(t)
	top := makeTree(t, `
git init -q lib; (cd lib; echo '*.tmp' > .gitignore; touch lib.c; git add .; git commit -qm lib)
git init -q repo; cd repo
printf '*.log\n!keep.log\n/dist/\nbuild/*\n' > .gitignore; echo private > .git/info/exclude
mkdir src dist build moved; touch src/a.c forced.log deleted moved/f was-file
git add -f .; git -c protocol.file.allow=always submodule -q add ../lib sub; git commit -qm one
git worktree add -q ../linked
rm deleted was-file; rm -r moved; ln -s src moved; touch src/f; mkdir was-file; touch was-file/new
touch new keep.log src/x.log private dist/app dist/x.log dist/y.map build/out sub/new sub/x.tmp sub/x.log
echo '*.map' > dist/.gitignore
git init -q nested; echo secret > nested/.gitignore; touch nested/secret nested/n.log
cd ..; mkdir -p plain/d/cache plain/empty; cp -R lib plain/lib
printf 'cache/\n*.o\n' > plain/.gitignore; echo '!b.o' > plain/d/.gitignore
touch plain/a.o plain/d/b.o plain/d/cache/x plain/lib/x.tmp; ln -s repo/src shortcut`).Name()
	t.Setenv("GIT_DIR", filepath.Join(top, "lib/.git")) // git sets this for its hooks
	for dir, want := range map[string]string{
		"repo": ".gitignore .gitmodules forced.log keep.log moved nested/ nested/.gitignore nested/n.log new " +
			"src/ src/a.c src/f sub/ sub/.gitignore sub/lib.c sub/new sub/x.log was-file/ was-file/new",
		"repo/src":   "a.c f",
		"shortcut":   "a.c f",
		"repo/sub":   ".gitignore lib.c new x.log",
		"repo/dist":  ".gitignore app x.log",
		"repo/build": "out",
		"linked":     ".gitignore .gitmodules deleted forced.log moved/ moved/f src/ src/a.c sub/ was-file",
		"linked/sub": "",
		"plain":      ".gitignore d/ d/.gitignore d/b.o lib/ lib/.gitignore lib/lib.c",
	} {
		s, err := selectWorkingTree(t.Context(), filepath.Join(top, dir), Limits{})
		check(t, err)
		if got := joinNames(s.Entries); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", dir, got, want)
		}
	}
}

func TestWorkingTreeRefusesBrokenRepository(t *testing.T) {
	isolateGit(t)
	root := makeTree(t, "echo 'gitdir: gone' > .git; touch a")
	if _, err := selectWorkingTree(t.Context(), root.Name(), Limits{}); err == nil || !strings.Contains(err.Error(), "gone") {
		t.Errorf("got %v", err)
	}
}

func TestWorkingTreeWithoutGit(t *testing.T) {
	root := makeTree(t, "mkdir d; touch d/a")
	t.Setenv("PATH", t.TempDir())
	s, err := selectWorkingTree(t.Context(), root.Name(), Limits{})
	check(t, err)
	if got := joinNames(s.Entries); got != "d/ d/a" {
		t.Errorf("got %s", got)
	}
	check(t, root.WriteFile("d/.gitignore", nil, 0o644))
	if _, err := selectWorkingTree(t.Context(), root.Name(), Limits{}); err == nil || !strings.Contains(err.Error(), "git is not installed") {
		t.Errorf("got %v", err)
	}
}

func selectWorkingTree(ctx context.Context, dir string, limits Limits) (*Selection, error) {
	return WorkingTreeWith(ctx, dir, limits, TreeOptions{ListIgnored: true})
}
