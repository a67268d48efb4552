//go:build linux

package command

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

// variant returns a job like build, which has a command of its own and builds into its own part of the cache.
func (f *cacheFixture) variant(name, contents, cache string) *pb.JobSpec {
	return f.step(contents, "out="+cache+"/"+name+"; mkdir -p $out; "+copySources, cache)
}

// writingTest is a step that tests what the build has left, without building.
const writingTest = "echo tests $(cat build/*.src) | tee build/log"

func TestCommandThatMainDoesNotRunKeepsItsWork(t *testing.T) {
	for _, cache := range []string{"build", "~/build"} {
		t.Run(cache, func(t *testing.T) {
			f, w := newCacheFixture(t)
			w.Run(f.variant("release", "1 1 1 1", cache))
			runOnBranch(w, "a", f.variant("debug", "2 1 1 1", cache))
			w.Run(f.variant("release", "1 2 2 1", cache))
			runOnBranch(w, "a", f.variant("debug", "2 2 2 1", cache)).Want(files.Succeeded, "", fromBranch, "built [b.src c.src ] into 2 2 2 1\n")

			// Once the command has run on main, the closer cache wins again, also if another worker has saved it.
			other := f.newWorker()
			other.Run(f.variant("release", "1 3 3 1", cache))
			other.Run(f.variant("debug", "1 3 3 1", cache))
			runOnBranch(w, "b", f.variant("debug", "1 3 3 1", cache)).Want(files.Succeeded, "", "restored")
			runOnBranch(w, "a", f.variant("debug", "2 3 3 1", cache)).Want(files.Succeeded, "", fromMain, "built [a.src ] into 2 3 3 1\n")
		})
	}
}

func TestCloserCopyOfTheBranchNeedsTheCommandsLatestWork(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(f.variant("release", "1 1 1 1", "build"))
	runOnBranch(w, "a", f.variant("debug", "2 1 1 1", "build"))
	w.Run(f.variant("release", "1 2 2 1", "build"))
	runOnBranch(w, "a", f.variant("release", "2 2 2 1", "build")).Want(files.Succeeded, "", fromMain)
	runOnBranch(w, "a", f.variant("debug", "3 2 2 1", "build")).Want(files.Succeeded, "", "built [a.src b.src c.src ] into 3 2 2 1\n")

	runOnBranch(w, "a", f.variant("other", "3 2 2 2", "build")) // starts from the debug build's copy
	runOnBranch(w, "a", f.step("3 2 2 2", "true", "build"))
	const show = "ls build | xargs; touch build/shown"
	runOnBranch(w, "a", f.step("3 2 2 2", show, "build"))
	runOnBranch(w, "a", f.variant("last", "4 4 2 2", "build"))
	runOnBranch(w, "a", f.step("4 4 4 2", show, "build")).Want(files.Succeeded, "", "debug last other release shown\n")
}

func TestWritingStepFollowsABuildThatCompiledNothing(t *testing.T) {
	t.Run("in the shared cache", func(t *testing.T) {
		f, w := newCacheFixture(t)
		for _, contents := range []string{"1 1", "2 2"} {
			w.Run(f.build(contents, "", "build"))
			runOnBranch(w, "a", f.build(contents, "", "build")).Want(files.Succeeded, "", fromMain, "built []")
			runOnBranch(w, "a", f.step(contents, writingTest, "build")).Want(files.Succeeded, "", "tests "+contents+"\n")
		}
	})
	t.Run("in the copy of a push that was not tested", func(t *testing.T) {
		f, w := newCacheFixture(t)
		w.Run(f.build("1 1 1", "", "build"))
		runOnBranch(w, "a", f.build("2 1 1", "", "build"))
		runOnBranch(w, "a", f.step("2 1 1", writingTest, "build"))
		w.Run(f.build("1 2 2", "", "build"))
		runOnBranch(w, "a", f.build("2 2 2", "", "build")).Want(files.Succeeded, "", fromMain)

		withManual := func(spec *pb.JobSpec) *pb.JobSpec {
			spec.Upload = f.Upload(t, map[string]string{"a.src": "2\n", "b.src": "2\n", "c.src": "2\n", "manual": "text"})
			return spec
		}
		runOnBranch(w, "a", withManual(f.build("", "", "build"))).Want(files.Succeeded, "", fromBranch, "built []")
		runOnBranch(w, "a", withManual(f.step("", writingTest, "build"))).Want(files.Succeeded, "", "tests 2 2 2\n")
	})
}

func TestSourcesInTheCacheDoNotHideTheBuildOfAPush(t *testing.T) {
	f, w := newCacheFixture(t)
	job := func(script, a, rest string) *pb.JobSpec {
		spec := f.step("", script, "build")
		spec.Upload = f.Upload(t, map[string]string{"a.src": a + "\n", "b.src": rest + "\n", "c.src": rest + "\n", "build/.gitkeep": ""})
		return spec
	}
	for _, rest := range []string{"1", "2"} {
		w.Run(job("out=build; "+copySources, "1", rest))
		runOnBranch(w, "a", job("out=build; "+copySources, "2", rest)).Want(files.Succeeded, "", fromMain)
		runOnBranch(w, "a", job(writingTest, "2", rest)).Want(files.Succeeded, "", "tests 2 "+rest+" "+rest+"\n")
	}
}

func TestReaderBesideTheBuildDoesNotHideIt(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(f.build("1 1 1", "", "~/build"))
	runOnBranch(w, "a", f.build("2 1 1", "", "~/build"))
	w.Run(f.build("1 2 2", "", "~/build"))

	// The build waits until a later job, which changes nothing, has passed over the branch's copy too.
	gate := filepath.Join(t.TempDir(), "gate")
	build := f.build("2 2 2", "echo waiting; until [ -e "+gate+" ]; do sleep 0.02; done", "~/build")
	build.OnlyReadsCaches, w.Files.CacheBranch = true, "a"
	w.RunUntil(build, "waiting", func(context.CancelCauseFunc) {
		runOnBranch(w, "a", f.step("2 2 2", "true", "~/build")).Want(files.Succeeded, "", fromMain)
		testenv.Must(t, os.WriteFile(gate, nil, 0o644))
	}).Want(files.Succeeded, "", "into 2 2 2\n")
	runOnBranch(w, "a", f.step("2 2 2", "echo tests $(cat ~/build/*.src)", "~/build")).Want(files.Succeeded, "", "tests 2 2 2\n")
}

func TestSharedCacheOfAnEarlierReleaseWinsIfItIsCloser(t *testing.T) {
	f, _ := newCacheFixture(t)
	dir := t.TempDir()
	w := f.NewWorker(t, f.executor, dir)
	w.Run(f.variant("release", "1 1 1", "build"))
	runOnBranch(w, "a", f.variant("debug", "2 1 1", "build"))
	w.Run(f.variant("release", "1 2 2", "build"))
	records, err := filepath.Glob(filepath.Join(dir, "*", "copy.json"))
	testenv.Must(t, err)
	for _, record := range records {
		text, err := os.ReadFile(record)
		testenv.Must(t, err)
		if !regexp.MustCompile(`"origin"`).Match(text) {
			testenv.Must(t, os.WriteFile(record, regexp.MustCompile(`,"runs":\[[^]]*]`).ReplaceAll(text, nil), 0o600))
		}
	}

	w = f.NewWorker(t, f.executor, dir)
	w.Run(f.step("1 2 2", "true", "build")) // changes nothing
	runOnBranch(w, "a", f.variant("debug", "2 2 2", "build")).Want(files.Succeeded, "", fromMain)
}
