//go:build linux

package citest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/syncs"
)

// commitCachingTest pushes a test that prints its two caches, and adds a word to each.
func (w *world) commitCachingTest(word string) {
	w.Helper()
	w.commit(map[string]string{
		".weir.yaml": "pool: " + pool + "\ncache: [deps, ~/.cache]",
		"test.sh": `mkdir -p deps ~/.cache; echo "cached: $(cat deps/words 2>/dev/null)/$(cat ~/.cache/words 2>/dev/null)."
			printf ` + word + ` | tee -a deps/words >>~/.cache/words`,
	})
}

func (w *world) stopWorker(p *local.Process) {
	w.Helper()
	w.Must(p.Signal(syscall.SIGTERM)) // it saves its caches first
	w.WaitUntil(p.Name+" to exit", func() bool { return syncs.IsClosed(p.Done()) })
}

func TestOnlyCacheBranchChangesCaches(t *testing.T) {
	t.Parallel()
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	worker := w.startWorker("w1")
	w.commitCachingTest("M")
	w.checkPush(0, "cached: /.")

	w.runGit("checkout", "-q", "-b", "experiment")
	w.commitCachingTest("B")
	w.checkPush(0, "cached: M/M.", "copied on this worker", `only reads the caches of "main"`)
	r := w.newRunner() // a run for main that has checked out something else
	r.branch, r.commit = "main", w.runGit("rev-parse", "main")
	r.check(listGitHubSteps(r), 0, "cached: M/M.", "but the CI run is for")

	w.runGit("checkout", "-q", "main")
	w.checkPush(0, "cached: M/M.", "kept on this worker")
	w.runGit("checkout", "-q", "experiment")
	w.checkPush(0, "cached: MB/MB.", "for this branch")
	w.runGit("checkout", "-q", "-b", "another")
	w.commit(nil)
	w.checkPush(0, "cached: MM/MM.")

	// The cluster's versions are main's too. Only the cache in the home fits another worker's paths.
	w.stopWorker(worker)
	w.startWorker("w2")
	w.checkPush(0, "/MM.", "restored as job")
	w.runGit("checkout", "-q", "main")
	w.checkPush(0, "/MM.")
}

func TestBranchCopiesSurviveANewLeader(t *testing.T) {
	t.Parallel()
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	w.startWorker("w1")
	w.runGit("checkout", "-q", "-b", "experiment")
	w.commitCachingTest("B")
	w.checkPush(0, "cached: /.")
	w.startWorker("w2")
	w.newRunner().checkScript("weir run --label name=w2 --cache other -- touch other/file", 0)
	w.checkPush(0, "cached: B/B.")
	w.newRunner().checkScript("weir run --label name=w2 --cache other -- true", 0)
	w.Nodes[0].Process.Kill()
	w.Must(w.StartNode(0))
	w.WaitForWorker(pool, "w1")
	w.WaitForWorker(pool, "w2")
	w.checkPush(0, "cached: BB/BB.")
}

func TestCacheClearFreesBranchCopiesWithoutAJob(t *testing.T) {
	t.Parallel()
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	w.startWorker("w1")
	w.runGit("checkout", "-q", "-b", "experiment")
	w.commitCachingTest("B")
	w.checkPush(0, "cached: /.")
	awaitCopies := func(want int) {
		w.WaitUntil(fmt.Sprint(want, " copies"), func() bool {
			found, err := filepath.Glob(w.WorkerDir("w1") + "/*/weir-files/cache-*/tree/words")
			return err == nil && len(found) == want
		})
	}
	awaitCopies(2)
	w.newRunner().checkScript("weir cache clear --pool "+pool+" deps", 0)
	awaitCopies(1)
	w.newRunner().checkScript("weir cache clear --pool "+pool, 0)
	awaitCopies(0)
}

func TestCacheBranchDefault(t *testing.T) {
	t.Parallel()
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	other := w.commit(map[string]string{".weir.yaml": "pool: " + pool})
	w.commit(nil)
	r := w.newRunner()
	r.setVariables("CI_DEFAULT_BRANCH=main", "CI_COMMIT_BRANCH=topic", "CI_COMMIT_SHA="+r.commit, "WEIR_POOL="+pool)
	const (
		gitLab  = "GITHUB_ACTIONS= GITLAB_CI=true "
		jenkins = "GITHUB_ACTIONS= JENKINS_URL=x BUILD_TAG=7 BRANCH_NAME=topic "
	)
	submit := "weir submit --repo " + w.repositoryURL() + " --commit "
	for command, onlyReads := range map[string]bool{
		gitLab + "weir run":                              true,
		gitLab + "CI_COMMIT_BRANCH=main weir run":        false,
		gitLab + "weir run --cache-branch topic":         false,
		gitLab + "weir run --ci none":                    false,
		gitLab + "weir submit --upload .":                true,
		gitLab + submit + r.commit:                       true,
		gitLab + submit + r.commit + " --ci none":        false,
		gitLab + submit + other:                          false,
		gitLab + "CI_COMMIT_TAG=v1 " + submit + other:    false,
		gitLab + "CI_COMMIT_TAG=v1 " + submit + r.commit: true,
		jenkins + "weir run":                             false,
		jenkins + "CHANGE_ID=7 weir run":                 true,
	} {
		if log := r.checkScript(command+" --detach --cache '~/.cache' -- true", 0); strings.Contains(log, "only reads") != onlyReads {
			t.Errorf("%s: want that it only reads the caches to be %v:\n%s", command, onlyReads, log)
		}
	}
	r.checkScript(gitLab+"weir run --detach --cache-key unused -- true", 0)
}

func TestCacheBranchRefusals(t *testing.T) {
	t.Parallel()
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	for flags, want := range map[string]string{
		"--cache-branch= -- true":                     "want the name of a branch",
		"--cache-branch refs/heads/main -- true":      "want the name of a branch",
		"--cache-branch main --dockerfile Dockerfile": "protects only the directories of --cache",
	} {
		cmd := w.WeirCommand(w.Path("ci.cap"), strings.Fields("run "+flags)...)
		cmd.Dir = w.source
		if got := weirtest.Run(t, cmd); got.Code != 2 || !strings.Contains(got.Err, want) {
			t.Errorf("weir run %s: %+v, want exit code 2 and %q", flags, got, want)
		}
	}
}

const incrementalMakefile = `test: build/a build/b build/c generated
	@echo "made: $$(cat made 2>/dev/null | xargs)."
build/%: %.src
	@mkdir -p build; cp $< $@; echo $* >>made
generated: form
	@echo $@ >>made
`

// newSlowRunner returns a runner on which git has taken two seconds for each file, as it may between
// two files of a large checkout.
func (w *world) newSlowRunner() *runner {
	w.Helper()
	r := w.newRunner()
	at := time.Now().Add(-time.Minute)
	for name := range strings.FieldsSeq(weirtest.RunGit(w.TB, r.checkout, "ls-files")) {
		at = at.Add(2 * time.Second)
		w.Must(os.Chtimes(filepath.Join(r.checkout, name), at, at))
	}
	weirtest.RunGit(w.TB, r.checkout, "update-index", "--refresh")
	return r
}

func TestBuildStaysIncrementalOnFreshRunners(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	checkMade := func(r *runner, names string) {
		t.Helper()
		r.check(listGitHubSteps(r), 0, fmt.Sprintf("made: %s.", names))
	}
	w.commit(map[string]string{
		".weir.yaml": "pool: " + pool + "\ncache: [build]", "Makefile": incrementalMakefile,
		"a.src": "1", "b.src": "1", "c.src": "1", "generated": "", "form": "",
	})
	checkMade(w.newSlowRunner(), "a b c")
	checkMade(w.newSlowRunner(), "")
	w.commit(map[string]string{"a.src": "2"})
	checkMade(w.newSlowRunner(), "a")

	w.runGit("checkout", "-q", "-b", "change")
	w.commit(map[string]string{"b.src": "2"})
	checkMade(w.newSlowRunner(), "b")

	// What an earlier step has changed or touched is newer than the checkout.
	r := w.newSlowRunner()
	writeFile(t, r.checkout+"/c.src", "2")
	writeFile(t, r.checkout+"/form", "")
	checkMade(r, "c generated")
}

func TestRunForATagBuildsEverything(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.commit(map[string]string{
		".weir.yaml": "pool: " + pool + "\ncache: [build]", "Makefile": incrementalMakefile,
		"a.src": "1", "b.src": "1", "c.src": "1", "generated": "", "form": "",
	})
	checkMade := func(ref, flags, names string) {
		t.Helper()
		w.newRunner().checkScript("export GITHUB_EVENT_NAME=push GITHUB_REF="+ref+"; weir run --ci auto "+flags+" -- make test", 0, "made: "+names+".")
	}
	checkMade("refs/heads/main", "", "a b c")
	checkMade("refs/tags/v1", "--cache-branch main", "a b c")
	checkMade("refs/heads/main", "", "")
	checkMade("refs/tags/v1", "", "a b c")
	checkMade("refs/heads/main", "", "a b c")
}

func TestPoolWithoutWorkersGetsGit(t *testing.T) {
	t.Parallel()
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	cmd := w.WeirCommand(w.Path("ci.cap"), "run", "--detach", "--", "git", "rev-parse", "HEAD")
	cmd.Dir = w.source
	job := strings.TrimSpace(weirtest.MustRun(t, cmd))
	w.startWorker("w1")
	if log := w.RunAsAdmin("logs", "-f", job); !strings.Contains(log, "\n"+w.runGit("rev-parse", "HEAD")+"\n") {
		t.Errorf("git in the job does not know the commit:\n%s", log)
	}
}
