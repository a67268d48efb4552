//go:build unix

package gitexport_test

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestOnlyPushedRefsAreAdded(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	store, f := uploadtest.NewStore(t), newForge(t)
	desk := f.checkOut(`git clone $URL .; git branch shared origin/fix; git checkout -b mine; commit private
		git tag -am 1 inner; git tag -am 2 outer inner; git notes add -m private v1; git symbolic-ref refs/alias refs/heads/mine
		git tag blob $(echo private | git hash-object -w --stdin); git checkout main; commit current; git fetch . mine`)
	sendRepository(t, store, upload.Options{Dir: desk, GitScope: gitexport.Scope{RefFiles: true, UnpushedRefs: true}})
	for _, allFiles := range []bool{false, true} {
		job := sendRepository(t, store, upload.Options{Dir: desk, GitScope: gitexport.Scope{RefFiles: true, AllFiles: allFiles}})
		compareAnswers(t, job, desk, "log --no-notes -p --remotes main shared nested", "rev-list --all --quiet")
		if strings.Contains(readAllObjects(job), "private") {
			t.Errorf("the job has private work, and these refs:\n%s", askGit(job, "", "for-each-ref"))
		}
	}
	f.runScript(desk, "git push origin mine")
	compareAnswers(t, sendRepository(t, store, upload.Options{Dir: desk, GitScope: gitexport.Scope{RefFiles: true}}), desk, "show mine outer")
}

func TestKeptExportDropsStaleObjects(t *testing.T) {
	const clone, wipe = "git clone --single-branch $URL .; ", "rm -rf .git ./*; "
	const fetch, remove = "git fetch origin other:refs/remotes/origin/other", "git branch -rd origin/other"
	const branch = "git checkout -b mine; commit private"
	store, f := uploadtest.NewStore(t), newForge(t)
	f.runScript(f.dir, "git checkout -qb other; commit private; git checkout -q main")
	for name, c := range uploadtest.SelectCases(t, map[string]struct {
		isCI  bool
		steps []string
	}{
		"another repository":  {true, []string{clone + branch, wipe + clone}},
		"the same without CI": {false, []string{clone + "commit private", wipe + clone}},
		"a partial clone":     {true, []string{clone + branch, wipe + "git clone --filter=blob:none --single-branch $URL ."}},
		"no commit":           {false, []string{"git init; echo private >a; git add a", wipe + "git init; echo b >b; git add b"}},
		"fetched branch":      {true, []string{clone + fetch, remove}},
		"shallow branch":      {true, []string{"git clone --depth 1 $URL .; " + fetch + " --depth 1", remove}},
		"rewritten branch":    {true, []string{clone + branch + "; git checkout main", "git branch -f mine main"}},
		"tag of a file":       {true, []string{clone + "git tag blob $(echo private | git hash-object -w --stdin)", "git tag -d blob"}},
		"message of a tag":    {false, []string{clone + "git tag -am private note", "git tag -d note"}},
		"built branch":        {false, []string{clone + branch, "echo 1 >in/a; git stash; git checkout main", "git branch -D mine"}},
		"SHA-256":             {false, []string{"git init -b main --object-format=sha256; mkdir in out; commit 1; " + branch, "git checkout main; git branch -D mine"}},
	}, "fetched branch") {
		runner := t.TempDir()
		for i, script := range append(c.steps, "true") {
			f.runScript(runner, script)
			job := sendRepository(t, store, upload.Options{Dir: runner, GitScope: gitexport.Scope{RefFiles: c.isCI, UnpushedRefs: c.isCI}})
			if has := strings.Contains(readAllObjects(job), "private"); has != (i < len(c.steps)-1) {
				t.Errorf("%s: after %q, the job has the private object: %v", name, script, has)
			}
			compareAnswers(t, job, runner, "show", "rev-list --all --quiet")
		}
	}
}

func TestKeptExportSendsOnlyTheChange(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	omitOlderFiles(t)
	store, f := uploadtest.NewStore(t), newForge(t)
	f.runScript(f.dir, "head -c 300000 /dev/urandom >large; commit large")
	for _, c := range []struct {
		isCI          bool
		clone, change string
	}{
		{true, "--depth 1", "git fetch --depth 1; git reset --hard origin/main"},
		{true, "", "git checkout main; git pull; git checkout -B request; commit $$"},
		{false, "--depth 1", "git fetch --depth 1; git reset --hard origin/main"},
		{false, "--depth 2", "git commit --amend -m $$"},
	} {
		o := upload.Options{Dir: f.checkOut("git clone " + c.clone + " $URL ."), GitScope: gitexport.Scope{RefFiles: c.isCI, UnpushedRefs: c.isCI}}
		sendRepository(t, store, o)
		store.Sent = 0
		for range 3 {
			f.runScript(f.dir, "commit $$")
			f.runScript(o.Dir, c.change)
			sendRepository(t, store, o)
		}
		if store.Sent > 100_000 {
			t.Errorf("%+v has sent %d bytes", c, store.Sent)
		}
	}
}
