//go:build unix

package gitexport_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// forgeScript makes a repository with a pull request from fix into release, which has moved on since.
const forgeScript = `git init -qb main .; mkdir in out
git config uploadpack.allowFilter true; git config uploadpack.allowAnySHA1InWant true
commit 1; git tag -am 1 v1; commit 2; commit 3
git checkout -qb stale v1; commit s1; commit s2; git tag -am old old; git tag -am nested nested old; git tag light
git checkout -qb release v1; commit r1; git tag -am 2 v1.1; commit r2
git checkout -qb fix; commit f1; commit f2; commit f3; git notes add -m note
git checkout -q release; echo 1 >later; git add .; git commit -qm later
git checkout -q --detach; git merge -q fix; git update-ref refs/pull/1/merge HEAD; git update-ref refs/pull/1/head fix
git tag -am key key $(echo key | git hash-object -w --stdin); git checkout -q main`

type forge struct {
	*testing.T
	dir string
}

// forgeFiles is the result of forgeScript, which starts too many processes to run for each test.
var forgeFiles fstest.MapFS

func newForge(t *testing.T) forge {
	f := forge{t, t.TempDir()}
	if forgeFiles != nil {
		testenv.Must(t, os.CopyFS(f.dir, forgeFiles))
		return f
	}
	f.runScript(f.dir, forgeScript+"; git repack -adq; rm -r .git/logs")
	forgeFiles = fstest.MapFS{}
	for name := range uploadtest.ReadTree(t, f.dir) {
		content, err := os.ReadFile(filepath.Join(f.dir, name))
		testenv.Must(t, err)
		forgeFiles[name] = &fstest.MapFile{Data: content}
	}
	return f
}

func (f forge) runScript(dir, script string) {
	f.Helper()
	const prelude = `commit() { echo "in $1" >in/a; echo "out $1" >out/a; git add .; git commit -qm $1; }
		start() { git init -q .; git remote add origin "$URL"; }
		base() { git ls-remote "$URL" release | cut -f 1; }
	`
	cmd := exec.Command("sh", "-ec", prelude+script)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "URL=file://"+f.dir, "GIT_AUTHOR_NAME=a", "GIT_COMMITTER_NAME=a", "EMAIL=a@localhost")
	if out, err := cmd.CombinedOutput(); err != nil {
		f.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (f forge) checkOut(script string) string {
	f.Helper()
	dir := f.TempDir()
	f.runScript(dir, script)
	return dir
}

// omitOlderFiles makes every history count as long.
func omitOlderFiles(t *testing.T) {
	withNames, withFiles := *gitexport.MaxCommitsWithNames, *gitexport.MaxCommitsWithFiles
	t.Cleanup(func() { *gitexport.MaxCommitsWithNames, *gitexport.MaxCommitsWithFiles = withNames, withFiles })
	*gitexport.MaxCommitsWithNames, *gitexport.MaxCommitsWithFiles = 1, 0
}

func compareAnswers(t *testing.T, job, runner string, questions ...string) {
	t.Helper()
	for _, question := range questions {
		got, want := askGit(job, "", strings.Fields(question)...), askGit(runner, "", strings.Fields(question)...)
		if got != want {
			t.Errorf("git %s says %q, want %q", question, got, want)
		}
	}
}

var pullRequestScope = gitexport.Scope{RefFiles: true, UnpushedRefs: true, Bases: []string{"release", strings.Repeat("1", 40)}}

func TestAllRefsGiveTheRunnersAnswers(t *testing.T) {
	const merge, all = " +refs/pull/1/merge:refs/remotes/pull/1/merge", " '+refs/heads/*:refs/remotes/origin/*' '+refs/tags/*:refs/tags/*'"
	const shallow = "start; git fetch --no-tags --depth 1 origin" + merge + "; git checkout pull/1/merge"
	store, f := uploadtest.NewStore(t), newForge(t)
	hash := strings.TrimSpace(askGit(f.dir, "", "rev-parse", "release"))
	for name, c := range uploadtest.SelectCases(t, map[string]struct{ script, diff string }{
		"GitHub":                   {shallow, "HEAD..HEAD"},
		"GitHub with all refs":     {"start; git fetch origin" + all + merge + "; git checkout pull/1/merge", "origin/release...HEAD"},
		"base by its hash":         {shallow + "; git fetch --depth 1 origin $(base)", "FETCH_HEAD..HEAD"},
		"base of an earlier fetch": {shallow + "; git fetch --depth 1 origin $(base); git fetch --depth 1 --tags", hash + "..HEAD"},
		"deep base by its hash":    {"git clone --single-branch -b fix $URL .; git fetch origin $(base)", hash + "...HEAD"},
		"GitLab":                   {"start; git fetch --depth 4 origin +fix:refs/pipelines/7 release; git checkout refs/pipelines/7", "origin/release...HEAD"},
		"Buildkite":                {"git clone $URL .; git fetch origin refs/pull/1/head; git checkout FETCH_HEAD", "origin/release...HEAD"},
		"Jenkins":                  {"start; git fetch --no-tags origin refs/pull/1/head:refs/remotes/origin/PR-1 release; git checkout origin/PR-1", "origin/release...HEAD"},
		"another remote and notes": {"git clone -o up -b fix $URL .; git fetch up 'refs/notes/*:refs/notes/*'", "up/release...HEAD"},
		"blobless":                 {"git clone --filter=blob:none -b fix $URL .", "origin/release...HEAD"},
		"treeless":                 {"git clone --filter=tree:0 -b fix $URL .", "origin/release...HEAD"},
		"sparse":                   {"git clone --filter=blob:none --sparse -b fix $URL .; git sparse-checkout set in", "origin/release...HEAD"},
	}, "GitHub with all refs") {
		t.Run(name, func(t *testing.T) {
			omitOlderFiles(t)
			runner := forge{t, f.dir}.checkOut(c.script)
			r, err := upload.Send(t.Context(), store, upload.Options{Dir: runner, WithGit: true, GitScope: pullRequestScope})
			testenv.Must(t, err)
			job := store.UnpackTree(t, r.Layers)
			compareAnswers(t, job, runner, "for-each-ref --format=%(refname):%(objecttype):%(objectname):%(*objectname):%(symref)",
				"describe", "describe --all", "merge-base origin/release HEAD", "merge-base origin/stale HEAD",
				"rev-parse --verify FETCH_HEAD^{}", "rev-list --all --count", "log -2", "diff "+c.diff)
			if askGit(job, "", "diff", c.diff) == "failed" {
				t.Errorf("git diff %s fails", c.diff)
			}
			fetched, _ := os.ReadFile(job + "/.git/FETCH_HEAD")
			if strings.Contains(string(fetched), f.dir) {
				t.Errorf("FETCH_HEAD has an address: %s", fetched)
			}
		})
	}
}

func TestAllRefsRenewTheExportButKeepTheIdentity(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	store, f := uploadtest.NewStore(t), newForge(t)
	runner := f.checkOut("git clone -b fix $URL .")
	send := func(scope gitexport.Scope) (id, job string) {
		r, err := upload.Send(t.Context(), store, upload.Options{Dir: runner, WithGit: true, GitScope: scope, NeedsStableID: true})
		testenv.Must(t, err)
		return r.ID, store.UnpackTree(t, r.Layers)
	}
	first, _ := send(pullRequestScope)
	f.runScript(f.dir, "git checkout -q release; commit moved")
	f.runScript(runner, "git fetch")
	second, job := send(pullRequestScope)
	compareAnswers(t, job, runner, "for-each-ref", "log --all -p", "remote")
	usual, job := send(gitexport.Scope{})
	if first != usual || second != usual {
		t.Errorf("the ids are %s and %s, want %s as without the refs", first, second, usual)
	}
	compareAnswers(t, job, runner, "log --remotes -p", "remote")
	if whole, _ := send(gitexport.Scope{AllFiles: true}); whole == usual {
		t.Error("a retry with all files would find the job that lacked them")
	}
}

func TestShallowBaseStaysOutOfTheIdentity(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for _, depth := range []string{"--depth 1", "--depth 2", "--single-branch"} {
		store, f := uploadtest.NewStore(t), newForge(t)
		runner := f.checkOut("git clone -b fix " + depth + " $URL .")
		send := func(scope gitexport.Scope) *upload.Result {
			r, err := upload.Send(t.Context(), store, upload.Options{Dir: runner, WithGit: true, GitScope: scope, NeedsStableID: true})
			testenv.Must(t, err)
			return r
		}
		want := send(gitexport.Scope{}).ID
		for _, change := range []string{"moved", "again"} {
			f.runScript(f.dir, "git checkout -q release; commit "+change)
			f.runScript(runner, "git fetch --depth 1 origin +release:refs/remotes/origin/release")
			r := send(pullRequestScope)
			compareAnswers(t, store.UnpackTree(t, r.Layers), runner, "for-each-ref")
			if r.ID != want {
				t.Errorf("%s: the id is %s, want %s", depth, r.ID, want)
			}
		}
		f.runScript(runner, "git fetch --depth 3 origin fix")
		if send(pullRequestScope).ID == want {
			t.Errorf("%s: another depth of HEAD has the same id", depth)
		}
	}
}

func TestAllRefsOfCutHistory(t *testing.T) {
	defer func(most int) { *gitexport.MaxCommits = most }(*gitexport.MaxCommits)
	*gitexport.MaxCommits = 1
	store := uploadtest.NewStore(t)
	runner := newForge(t).checkOut("git clone -b fix $URL .")
	r, err := upload.Send(t.Context(), store, upload.Options{Dir: runner, WithGit: true, GitScope: pullRequestScope})
	testenv.Must(t, err)
	compareAnswers(t, store.UnpackTree(t, r.Layers), runner, "for-each-ref", "rev-list --all --quiet", "describe")
}

func TestWiderScopesSendNoStashAndNoWithdrawnFile(t *testing.T) {
	store := uploadtest.NewStore(t)
	runner := newForge(t).checkOut(`git clone -b fix $URL .; git checkout -b mine
		echo secret >.env; commit added; rm .env; commit removed; git checkout fix; echo stashed >in/a; git stash`)
	for _, scope := range uploadtest.SelectFirst(t, []gitexport.Scope{pullRequestScope, {RefFiles: true, UnpushedRefs: true, AllFiles: true}}) {
		r, err := upload.Send(t.Context(), store, upload.Options{Dir: runner, WithGit: true, GitScope: scope})
		testenv.Must(t, err)
		objects := askGit(store.UnpackTree(t, r.Layers), "", "cat-file", "--batch-all-objects", "--batch")
		if strings.Contains(objects, "secret") || strings.Contains(objects, "stashed") || !strings.Contains(objects, "in added") {
			t.Errorf("with %+v, the job has these objects: %q", scope, objects)
		}
	}
}

func TestAllFilesAreSent(t *testing.T) {
	omitOlderFiles(t)
	store, f := uploadtest.NewStore(t), newForge(t)
	for _, filter := range uploadtest.SelectFirst(t, []string{"", "--filter=blob:none", "--filter=tree:0"}) {
		runner := f.checkOut("git clone -b fix " + filter + " $URL .")
		r, err := upload.Send(t.Context(), store, upload.Options{Dir: runner, WithGit: true, GitScope: gitexport.Scope{AllFiles: true}})
		testenv.Must(t, err)
		compareAnswers(t, store.UnpackTree(t, r.Layers), runner, "log -p", "remote")
	}
}

func TestOnlyTheFilesOfRefsAreLeftOut(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	store, f := uploadtest.NewStore(t), newForge(t)
	f.runScript(f.dir, "git checkout -q release; head -c 300000 /dev/urandom >large; commit large; git checkout -q main")
	runner := f.checkOut("git clone -b fix $URL .")
	o := upload.Options{Dir: runner, WithGit: true, GitScope: pullRequestScope}
	o.AwaitLimits = func() (bundle.Limits, error) { return bundle.Limits{Files: 1000, Bytes: 200_000}, nil }
	r, err := upload.Send(t.Context(), store, o)
	testenv.Must(t, err)
	job := store.UnpackTree(t, r.Layers)
	compareAnswers(t, job, runner, "for-each-ref", "log -p")

	// A linked worktree leaves the same mark as the checkout.
	f.runScript(job, "git worktree add --detach linked; cd linked/in; ! git show origin/release:large")
	_, err = os.Stat(filepath.Join(job, ".git", layers.MissedHistory))
	testenv.Must(t, err)

	f.runScript(runner, "echo "+strings.Repeat("1", 40)+" >.git/refs/damaged")
	_, err = upload.Send(t.Context(), store, o)
	if _, ok := errors.AsType[*upload.UnsentGitError](err); !ok {
		t.Errorf("with a damaged ref, the upload has ended with %v", err)
	}
}
