//go:build unix

package gitexport_test

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
)

// sendRepository uploads a tree with its .git, and returns the job's directory.
func sendRepository(t *testing.T, s *uploadtest.MemoryStore, o upload.Options) string {
	t.Helper()
	o.WithGit = true
	r, err := upload.Send(t.Context(), s, o)
	testenv.Must(t, err)
	return s.UnpackTree(t, r.Layers)
}

func readAllObjects(dir string) string {
	return askGit(dir, "", "cat-file", "--batch-all-objects", "--batch")
}

func TestRefsComeWithTheFilesThatFit(t *testing.T) {
	defer func(commits int, bytes int64) {
		*gitexport.MaxCommitsWithFiles, *gitexport.MaxRefFilesBytes = commits, bytes
	}(*gitexport.MaxCommitsWithFiles, *gitexport.MaxRefFilesBytes)
	*gitexport.MaxCommitsWithFiles = 3 // main is whole, and the other refs are not short
	store, f := uploadtest.NewStore(t), newForge(t)
	f.runScript(f.dir, "git checkout -q stale; for i in 1 2; do head -c 200000 /dev/urandom >large; commit l$i; done; git checkout -q main")
	runner := f.checkOut("git clone $URL .")
	for name, c := range uploadtest.SelectCases(t, map[string]struct {
		packed, pool    int64
		hasOld, hasTips bool
	}{
		"all fits":         {1e6, 1e6, true, true},
		"large history":    {3e5, 1e6, false, true},
		"large tips":       {1e5, 1e6, false, false},
		"pool for tips":    {1e6, 3e5, false, true},
		"pool for neither": {1e6, 1e5, false, false},
	}, "large history") {
		*gitexport.MaxRefFilesBytes = c.packed
		for range 2 { // the second upload reuses the exports
			job := sendRepository(t, store, upload.Options{Dir: runner, Place: name, GitScope: pullRequestScope,
				AwaitLimits: func() (bundle.Limits, error) { return bundle.Limits{Files: 1000, Bytes: c.pool}, nil }})
			has := func(object string) bool { return askGit(job, "", "cat-file", "-s", object) != "failed" }
			if old, tips := has("origin/stale~:large"), has("origin/stale:large"); old != c.hasOld || tips != c.hasTips {
				t.Errorf("%s: the job has older files: %v, those of tips: %v", name, old, tips)
			}
			compareAnswers(t, job, runner, "for-each-ref", "log -p", "diff HEAD origin/release")
			if c.hasOld {
				compareAnswers(t, job, runner, "log --all -p", "remote")
			}
		}
	}
}

func TestRefFilesAreLimitedAsPacked(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	omitOlderFiles(t)
	defer func(bytes int64) { *gitexport.MaxRefFilesBytes = bytes }(*gitexport.MaxRefFilesBytes)
	*gitexport.MaxRefFilesBytes = 100_000
	store := uploadtest.NewStore(t)
	// The repository stores the tip's file as a small delta.
	runner := newForge(t).checkOut(`git clone -b stale $URL .; head -c 200000 /dev/urandom >large; commit long
		git show HEAD:large | head -c 199000 >large; commit short; git checkout main; git repack -adf`)
	job := sendRepository(t, store, upload.Options{Dir: runner, GitScope: pullRequestScope})
	compareAnswers(t, job, runner, "for-each-ref", "diff HEAD origin/release")
	if counts := askGit(job, "", "count-objects", "-v"); len(readAllObjects(job)) > 100_000 || !strings.Contains(counts, "\ngarbage: 0") {
		t.Errorf("the job has the large file, or a part of it:\n%s", counts)
	}
}

func TestKeptExportRemembersOversizedRefs(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	omitOlderFiles(t)
	defer func(bytes int64) { *gitexport.MaxRefFilesBytes = bytes }(*gitexport.MaxRefFilesBytes)
	f := newForge(t)
	for _, change := range []string{"git tag -d light", "git branch -f stale stale~"} {
		k := newKeptExport(f)
		*gitexport.MaxRefFilesBytes = 100_000
		for _, script := range []string{
			`git clone -b stale $URL .; head -c 200000 /dev/urandom >large; commit long; git show HEAD:large | head -c 199000 >large
				commit short; git checkout main; git repack -adf; git update-ref refs/pipelines/1 HEAD`,
			"true",
			"commit next; git update-ref -d refs/pipelines/1; git update-ref refs/pipelines/2 HEAD; git tag new v1",
			"git checkout stale; commit advanced; git checkout main",
		} {
			if s := k.updateAfter(script); s.HasRefFiles() || !strings.Contains(s.RefFilesWarning, "lacks the files of") {
				t.Errorf("after %q, the summary is %+v", script, s)
			}
			*gitexport.MaxRefFilesBytes = 1_000_000 // so that packing again would show
		}
		if s := k.updateAfter(change); s.RefFilesWarning != "" {
			t.Errorf("after %q, weir warns that %s", change, s.RefFilesWarning)
		}
		compareAnswers(t, k.findJobDir(), k.runner, "cat-file -s stale:large")
	}
}

func TestPackingIgnoresTheUsersPackSettings(t *testing.T) {
	runner := newForge(t).checkOut(`git clone $URL .; for i in 1 2 3; do head -c 600000 /dev/urandom >large$i; done; commit large
		git config pack.packSizeLimit 1m; git config pack.writeReverseIndex true; git config pack.indexVersion 1`)
	before := askGit(runner, "", "count-objects", "-v")
	job := sendRepository(t, uploadtest.NewStore(t), upload.Options{Dir: runner})
	compareAnswers(t, job, runner, "show --stat")
	if after := askGit(runner, "", "count-objects", "-v"); after != before {
		t.Errorf("the user's repository had\n%sand has\n%s", before, after)
	}
}

func TestTipsOfALongHistoryComeWithoutWithdrawnFiles(t *testing.T) {
	omitOlderFiles(t)
	store := uploadtest.NewStore(t)
	runner := newForge(t).checkOut(`git clone $URL .; git checkout -b mine; echo secret >.env; commit added; git tag leak
		rm .env; commit removed; git checkout main`)
	job := sendRepository(t, store, upload.Options{Dir: runner, GitScope: gitexport.Scope{RefFiles: true, UnpushedRefs: true}})
	compareAnswers(t, job, runner, "diff HEAD v1", "diff HEAD v1.1", "diff HEAD nested", "diff HEAD origin/fix", "diff HEAD mine", "show leak:in/a")
	if objects := readAllObjects(job); strings.Contains(objects, "secret") || strings.Contains(objects, "in s1") {
		t.Errorf("the job has a withdrawn or an older file: %q", objects)
	}
}

func TestPartialCloneFetchesNothingForTips(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	store, f := uploadtest.NewStore(t), newForge(t)
	for _, filter := range []string{"blob:none", "tree:0"} {
		runner := f.checkOut("git clone --filter=" + filter + " -b fix $URL .; git checkout main; git branch -rd origin/stale")
		sendRepository(t, store, upload.Options{Dir: runner, GitScope: gitexport.ScopeOfBases})
		before := readAllObjects(runner)
		job := sendRepository(t, store, upload.Options{Dir: runner, GitScope: gitexport.Scope{RefFiles: true, UnpushedRefs: true}})
		if readAllObjects(runner) != before {
			t.Errorf("%s: the clone has fetched objects", filter)
		}
		compareAnswers(t, job, runner, "diff HEAD origin/fix")
	}
}
