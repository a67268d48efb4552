//go:build linux

package command

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

// runOnBranch runs a job that only reads the shared caches. With an empty branch, it keeps nothing.
func runOnBranch(w *files.Worker, branch string, spec *pb.JobSpec) files.Result {
	spec.OnlyReadsCaches = true
	w.Files.CacheBranch = branch
	defer func() { w.Files.CacheBranch = "" }()
	return w.Run(spec)
}

func TestBranchKeepsItsOwnCopy(t *testing.T) {
	for _, cache := range []string{"build", "~/build"} {
		t.Run(cache, func(t *testing.T) {
			f, w := newCacheFixture(t)
			w.Run(f.build("1 1", "", cache))
			runOnBranch(w, "a", f.build("1 2 3", "", cache)).Want(files.Succeeded, "", "built [b.src c.src ] into 1 2 3\n")
			runOnBranch(w, "b", f.build("1 1", "", cache)).Want(files.Succeeded, "", "built [] into 1 1\n")
			runOnBranch(w, "a", f.build("1 2 3", "", cache)).Want(files.Succeeded, "", "built [] into 1 2 3\n")
			runOnBranch(w, "a", f.build("1 2 3", "true", cache)).Want(files.Succeeded, "", fromBranch)
			runOnBranch(w, "", f.build("1 1", "", cache)).Want(files.Succeeded, "", "built [] into 1 1\n")
			last := w.Run(f.build("1 1", "", cache)).Want(files.Succeeded, "", "built [] into 1 1\n")
			if saves := f.CountCaches(); saves != 1 {
				t.Errorf("%d caches were saved, want only the first", saves)
			}
			left := runOnBranch(w, "a", f.build("1", "", "other")).LeftCache
			w.Files.ClearedAtLease = last.Job + 1
			w.Files.ShareCaches = pb.CacheSharing_CACHE_SHARING_OFF
			runOnBranch(w, "a", f.build("1 2", "", cache)).Want(files.Succeeded, "", "starts empty", "into 1 2\n")
			if left == "" || w.HasCache(left) {
				t.Errorf("the branch's copy %q has outlived the clearing", left)
			}
		})
	}
}

func TestFailedBuildLeavesTheBranchesPreviousCopy(t *testing.T) {
	f, w := newCacheFixture(t)
	const check = "! grep -q bad a.src"
	runOnBranch(w, "a", f.build("1 1", check, "build"))
	runOnBranch(w, "a", f.build("bad 1 1", check, "build")).Want(files.Failed, "", "not kept")
	runOnBranch(w, "a", f.build("1 1", check, "build")).Want(files.Succeeded, "", "built [] into 1 1\n")
}

func TestBranchReturnsToItsPath(t *testing.T) {
	f, w := newCacheFixture(t)
	w.RunUntil(withCaches("echo started; sleep 600"), "started", func(stop context.CancelCauseFunc) {
		runOnBranch(w, "a", f.build("1 1", "", "build"))
		stop(nil)
	})
	runOnBranch(w, "a", f.build("1 1", "", "build")).Want(files.Succeeded, "", "built [] into 1 1\n")
	runOnBranch(w, "a", f.build("1 1", ": another step", "build")).Want(files.Succeeded, "", fromBranch)
}

func TestReadersDownloadAVersionOnce(t *testing.T) {
	f, first := newCacheFixture(t)
	second := f.newWorker()
	for _, sources := range []string{"1 1", "1 2"} {
		first.Run(f.build(sources, "", "build"))
		runOnBranch(second, sources, f.build("3 3 3", "", "build")).Want(files.Succeeded, "", "restored")
		runOnBranch(second, "", f.build(sources, "", "build")).Want(files.Succeeded, "", "copied on this worker", "built [] into "+sources+"\n")
	}
	second.Run(f.build("1 2", "", "build")).Want(files.Succeeded, "", "kept on this worker", "built [] into 1 2\n")
}

func TestBranchCopyWithoutRoomIsNamedInTheLog(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(f.build("1 1", "", "build"))
	w.Shortage = "little room"
	runOnBranch(w, "a", f.build("1 2", "", "build")).Want(files.Succeeded, "", "not kept for this branch: little room")
	w.Shortage = ""
	runOnBranch(w, "a", f.build("1 2", "", "build")).Want(files.Succeeded, "", "built [b.src ]")
	for _, spare := range w.ListSpareData() {
		spare.Prune(func() bool { return false })
	}
	runOnBranch(w, "a", f.build("1 2", "", "build")).Want(files.Succeeded, "", "removed this branch's copy", "built [b.src ]")
}

const fromBranch, fromMain = "for this branch", "copied on this worker"

func TestBranchStartsFromTheClosestCache(t *testing.T) {
	for _, cache := range []string{"build", "~/build"} {
		t.Run(cache, func(t *testing.T) {
			f, w := newCacheFixture(t)
			w.Run(f.build("1 1 1", "", cache))
			runOnBranch(w, "a", f.build("2 1 1", "", cache))
			w.Run(f.build("1 2 2", "", cache))
			runOnBranch(w, "a", f.build("2 2 2", "", cache)).Want(files.Succeeded, "", fromMain, "built [a.src ] into 2 2 2\n")
			runOnBranch(w, "a", f.build("3 2 2", "", cache)).Want(files.Succeeded, "", fromBranch, "built [a.src ] into 3 2 2\n") // a tie
		})
	}
}

func TestBranchDownloadsNothingToCompare(t *testing.T) {
	f, w := newCacheFixture(t)
	runOnBranch(w, "a", f.build("1 1", "", "build"))
	f.newWorker().Run(f.build("2 2", "", "build"))
	runOnBranch(w, "a", f.build("2 2", "", "build")).Want(files.Succeeded, "", fromBranch, "into 2 2\n")
}

// step returns a job with the sources of build, and a script in place of its command.
func (f *cacheFixture) step(contents, script string, caches ...string) *pb.JobSpec {
	spec := f.build(contents, "", caches...)
	spec.Kind = withCaches(script, caches...).Kind
	return spec
}

func TestBranchesLaterStepGetsTheBuildOfItsOwnPush(t *testing.T) {
	for name, test := range map[string]string{"reading": "echo tests $(cat build/a.src)", "writing": "echo tests $(cat build/a.src) | tee build/log"} {
		t.Run(name, func(t *testing.T) {
			f, w := newCacheFixture(t)
			for _, content := range []string{"1", "2", "1"} {
				runOnBranch(w, "a", f.step(content, "touch build/configured", "build"))
				runOnBranch(w, "a", f.build(content, "", "build"))
				runOnBranch(w, "a", f.step(content, test, "build")).Want(files.Succeeded, "", "tests "+content+"\n")
			}
		})
	}
}

func TestBranchThatChangesNothingLeavesNoCopy(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(f.build("1", "", "build"))
	for range 2 {
		runOnBranch(w, "a", f.build("1", "", "build")).Want(files.Succeeded, "", fromMain)
	}
}

func TestBranchTakesAllCachesFromOneOrigin(t *testing.T) {
	f, w := newCacheFixture(t)
	const script = `echo "has $(cat x/v y/v | xargs)."; cp a.src x/v; cmp -s b.src y/v || cp b.src y/v`
	w.Run(f.step("1 1", script, "x", "y"))
	runOnBranch(w, "a", f.step("2 1", script, "x", "y")) // changes only x
	w.Run(f.step("3 3", script, "x", "y"))
	runOnBranch(w, "a", f.step("2 1", script, "x", "y")).Want(files.Succeeded, "", "has 2 1.")
	runOnBranch(w, "a", f.step("4 3", script, "x", "y")).Want(files.Succeeded, "", "has 3 3.")
}

func TestBranchKeepsTheCachesOfJobsApartAsMainDoes(t *testing.T) {
	f, w := newCacheFixture(t)
	job := func(name string) *pb.JobSpec {
		return f.step("1", `echo "has [$(ls ~/c)]"; touch ~/c/`+name+"; echo done", "~/c")
	}
	w.RunUntil(job("lint"), "done", func(context.CancelCauseFunc) { w.Run(job("test")) })
	for _, name := range []string{"lint", "test", "lint"} {
		runOnBranch(w, "a", job(name)).Want(files.Succeeded, "", "has ["+name+"]")
	}
}

func TestBranchCopyOfUnknownOriginServesItsOwnCommand(t *testing.T) {
	f, _ := newCacheFixture(t)
	dir := t.TempDir()
	runOnBranch(f.NewWorker(t, f.executor, dir), "a", f.build("1", "", "build"))
	records, err := filepath.Glob(filepath.Join(dir, "*", "copy.json"))
	testenv.Must(t, err)
	text, err := os.ReadFile(records[0])
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(records[0], regexp.MustCompile(`,"(origin|cache_list|sources_hash)":"[^"]*"`).ReplaceAll(text, nil), 0o600))

	w := f.NewWorker(t, f.executor, dir)
	runOnBranch(w, "a", f.step("1", "true", "build")).Want(files.Succeeded, "", "starts empty")
	runOnBranch(w, "a", f.build("1", "", "build")).Want(files.Succeeded, "", fromBranch, "built [] into 1\n")
}

func TestCommandThatNamesACommitIsPointedToCacheKey(t *testing.T) {
	for revision, isAdvised := range map[string]bool{"1f3a9c0": true, "stable": false} {
		t.Run(revision, func(t *testing.T) {
			f, w := newCacheFixture(t)
			r := w.RunUntil(f.step("1", "touch ~/c/a; REVISION="+revision+"; echo done", "~/c"), "done", func(context.CancelCauseFunc) {
				w.Run(f.step("1", "touch ~/c/b", "~/c"))
			})
			if strings.Contains(r.Log, "--cache-key") != isAdvised {
				t.Errorf("the log is:\n%s", r.Log)
			}
		})
	}
}
