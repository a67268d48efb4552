//go:build linux

package command

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

// cacheFixture has workers on which jobs see the same paths, because they share an executor.
type cacheFixture struct {
	*testing.T
	*files.Cluster
	executor   *Executor
	scriptFile string // see hideScript
}

func newCacheFixture(t *testing.T) (*cacheFixture, *files.Worker) {
	t.Parallel()
	f := &cacheFixture{T: t, Cluster: new(files.Cluster), scriptFile: filepath.Join(t.TempDir(), "script")}
	w, e, _ := newFilesWorker(t, f.Cluster)
	f.executor = e
	return f, w
}

func (f *cacheFixture) newWorker() *files.Worker { return f.NewWorker(f.T, f.executor, f.TempDir()) }

// copySources builds as make would, into the directory $out. It prints what it has built, and the result.
const copySources = `built=; for s in *.src; do [ -e $out/$s -a ! $s -nt $out/$s ] || { cp $s $out/; built="$built$s "; }; done
	echo "built [$built] into $(cat $out/*.src | xargs)"`

// build returns a job that builds sources into its first cache. Each word of contents is the
// content of one source: a.src, b.src and so on.
func (f *cacheFixture) build(contents, then string, caches ...string) *pb.JobSpec {
	sources := map[string]string{}
	for i, content := range strings.Fields(contents) {
		sources[fmt.Sprintf("%c.src", 'a'+i)] = content + "\n"
	}
	spec := withCaches("out="+caches[0]+"; "+copySources+"; "+then, caches...)
	spec.Upload, spec.CacheHint = f.Upload(f.T, sources), "app"
	return spec
}

// buildAlike is build with the same command for every value of then, which holds until the next call.
func (f *cacheFixture) buildAlike(contents, then string, caches ...string) *pb.JobSpec {
	return f.build(contents, f.hideScript(then), caches...)
}

// hideScript returns a shell command that is the same for every script, and runs the latest.
func (f *cacheFixture) hideScript(script string) string {
	testenv.Must(f.T, os.WriteFile(f.scriptFile, []byte(script), 0o644))
	return ". " + f.scriptFile
}

func TestCacheRebuildsOnlyChangedSources(t *testing.T) {
	for _, cache := range []string{"build", "~/build"} {
		t.Run(cache, func(t *testing.T) {
			f, w := newCacheFixture(t)
			w.Run(f.build("1 1", "", cache)).Want(files.Succeeded, "", "built [a.src b.src ] into 1 1")
			w.Run(f.build("1 1", "", cache)).Want(files.Succeeded, "", "built [] into 1 1", "Caches: 0 of 2 source files count as changed")
			w.Run(f.build("1 2", "", cache)).Want(files.Succeeded, "", "built [b.src ] into 1 2")
			f.newWorker().Run(f.build("1 1", "", cache)).Want(files.Succeeded, "", "restored", "built [b.src ] into 1 1")
		})
	}
}

func TestSourceThatAJobHasChangedIsNotRecorded(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(f.buildAlike("1 1", "cp -p a.src kept; echo 2 >a.src; cp a.src build; cat kept >a.src; touch -r kept a.src", "build"))
	w.Run(f.buildAlike("1 1", "chmod 600 b.src", "build")).Want(files.Succeeded, "", "built [a.src ] into 1 1")
	w.Run(f.buildAlike("1 1", "", "build")).Want(files.Succeeded, "", "built [] into 1 1")
}

func TestGeneratorWithAStampRunsAgain(t *testing.T) {
	for name, c := range map[string]struct{ cache, before, suffix string }{
		"in the same command": {cache: "build"},
		"in the build tool":   {"~/build", "touch $out/tool; sleep 0.05; ", "; true"},
	} {
		t.Run(name, func(t *testing.T) {
			f, w := newCacheFixture(t)
			job := withCaches("out="+c.cache+"; "+c.before+"[ $out/stamp -nt b.src ] || { cp b.src a.src; touch $out/stamp; }; echo has $(cat a.src)", c.cache)
			job.Upload = f.Upload(t, map[string]string{"a.src": "stale", "b.src": "fresh"})
			w.Run(job).Want(files.Succeeded, "", "has fresh")
			job.GetCommand().Argv[2] += c.suffix
			w.Run(job).Want(files.Succeeded, "", `since the last build rewrote "a.src"`, "has fresh")
		})
	}
}

func TestInputStaysOlderThanSourcesUnlessKnown(t *testing.T) {
	f, w := newCacheFixture(t)
	newInput := func(content string) []uint64 {
		return []uint64{w.Run(withArtifacts("echo "+content+" >z.src; ln z.src z.link", "z.*")).Job}
	}
	job := f.build("1", "[ z.src -nt a.src ] || echo input is older; touch made-here", "build")
	w.Run(job)
	job.Inputs = newInput("1")
	w.Run(job).Want(files.Succeeded, "", "may be an output", "input is older")
	job.Inputs = newInput("2")
	w.Run(job).Want(files.Succeeded, "", "built [z.src ] into 1 2")
}

func TestDirectoryThatAJobHasSwappedIsNotRecorded(t *testing.T) {
	f, w := newCacheFixture(t)
	const build = "[ build/out -nt conf/f ] || cp conf/f build/out; echo has $(cat build/out)"
	job := withCaches(f.hideScript("mv conf real; mkdir conf; echo mock >conf/f; "+build+"; rm -r conf; mv real conf"), "build")
	job.Upload = f.Upload(t, map[string]string{"conf/f": "real"})
	w.Run(job).Want(files.Succeeded, "", "has mock")
	f.hideScript(build)
	w.Run(job).Want(files.Succeeded, "", "has real")
}

func TestOutputsElsewhereAreOfTheirLastBuild(t *testing.T) {
	f, w := newCacheFixture(t)
	job := withCaches("out=~/.cargo/target; mkdir -p $out; "+copySources, "~/.cargo")
	job.Upload, job.CacheHint = f.Upload(t, map[string]string{"x/a.src": "x", "y/a.src": "y"}), "app"
	runIn := func(dir string) {
		job.GetCommand().Dir = dir
		w.Run(job).Want(files.Succeeded, "", "into "+dir)
	}
	runIn("x")
	w.Run(withCaches("echo cloned >~/.cargo/target/a.src", "~/.cargo"))
	runIn("x")
	runIn("y")
}

func TestNeighbourDoesNotKeepBuildCold(t *testing.T) {
	f, w := newCacheFixture(t)
	neighbour, app := f.build("2", "echo >>~/.cache/lint", "build", "~/.cache"), f.build("1", "", "build", "~/.cache")
	neighbour.CacheHint = "other"
	for range 2 {
		w.Run(neighbour)
		w.Run(app)
	}
	w.Run(neighbour)
	w.Run(app).Want(files.Succeeded, "", "built [] into 1")
}

func TestStampGoesWithItsDroppedCache(t *testing.T) {
	_, w := newCacheFixture(t)
	w.Files.ShareCaches = pb.CacheSharing_CACHE_SHARING_OFF
	const install = "[ -e build/stamp ] || touch deps/lib build/stamp; ls deps/lib"
	w.Run(withCaches(install, "build", "deps"))
	w.Run(withCaches("touch deps/other; false", "build", "deps"))
	w.Run(withCaches(install, "build", "deps")).Want(files.Succeeded, "")
}

func TestReportInACacheIsNoArtifact(t *testing.T) {
	_, w := newCacheFixture(t)
	job := withCaches("echo '<testsuite/>' >c/junit.xml; echo 1 >c/app", "c")
	job.Artifacts = []string{"c"}
	w.Run(job).Want(files.Succeeded, "c/app=1 c/junit.xml=<testsuite/>")
	job.GetCommand().Argv[2] = "chmod -R u+w c"
	w.Run(job).Want(files.Succeeded, "c/app=1", `left out "c/junit.xml"`)
}

func TestCacheFromAClockThatIsAhead(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(f.buildAlike("1 1", "touch -d tomorrow build/*", "build"))
	w.Run(f.buildAlike("2 1", `[ -z "$(find . -newermt now)" ]`, "build")).Want(files.Succeeded, "", "moved back", "built [a.src ] into 2 1")
}

func TestLogNamesACacheThatHasStayedEmpty(t *testing.T) {
	f, w := newCacheFixture(t)
	for range 2 {
		result := w.Run(f.build("1", "", "build", "~/store"))
		result.Want(files.Succeeded, "", "Cache ~/store: has stayed empty")
		if strings.Contains(result.Log, "Cache build: has stayed empty") {
			t.Errorf("a cache with files counts as empty:\n%s", result.Log)
		}
	}
}

func TestEmptyCacheIsOlderThanTheSources(t *testing.T) {
	f, w := newCacheFixture(t)
	install := f.build("1", "if [ a.src -nt stamp ]; then echo installing; touch stamp; else echo fresh; fi", "build", "stamp")
	w.Run(install).Want(files.Succeeded, "", "installing")
	f.newWorker().Run(install).Want(files.Succeeded, "", "fresh")
}

func TestGoCacheOfOtherProjectsKeepsBuildWarm(t *testing.T) {
	f, w := newCacheFixture(t)
	const fill = "mkdir -p ~/.cache/go-build; touch ~/.cache/go-build/$$"
	w.Run(f.buildAlike("1 1", fill, "target", "~/.cache"))
	other := f.buildAlike("3", fill, "target", "~/.cache")
	other.CacheHint = "other"
	w.Run(other)
	w.Run(f.buildAlike("1 2", "echo has $(ls ~/.cache/go-build | wc -l)", "target", "~/.cache")).Want(files.Succeeded, "", "built [b.src ] into 1 2", "has 2")
}

func TestProjectsWithOnePathGetWarm(t *testing.T) {
	f, w := newCacheFixture(t)
	app, other := f.build("1", "", "~/build"), f.build("2", "", "~/build")
	other.CacheHint = "other"
	w.Run(app)
	w.Run(other).Want(files.Succeeded, "", "another project", "built [a.src ] into 2")
	w.Run(app).Want(files.Succeeded, "", "built [] into 1")
	w.Run(other).Want(files.Succeeded, "", "built [] into 2")
}

func TestShortJobDoesNotReplaceCacheOfLongOne(t *testing.T) {
	f, w := newCacheFixture(t)
	goOn := filepath.Join(openDir(t), "go-on")
	long, short := withCaches("echo has $(ls ~/c); touch ~/c/long; echo ready; until [ -e "+goOn+" ]; do sleep 0.01; done",
		"~/c"), withCaches("echo has $(ls ~/c); touch ~/c/short", "~/c")
	w.RunUntil(long, "ready", func(context.CancelCauseFunc) {
		f.newWorker().Run(short)
		if err := os.WriteFile(goOn, nil, 0o644); err != nil {
			t.Error(err)
		}
	})
	f.newWorker().Run(short).Want(files.Succeeded, "", "has short")
	f.newWorker().Run(long).Want(files.Succeeded, "", "has long")
}

func TestFailedJobLeavesNothingInTheCheckout(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(f.buildAlike("1 1", "", "build"))
	w.Run(f.buildAlike("1 1", "false", "build")).Want(files.Failed, "")
	failing := f.buildAlike("1 2", "echo half >build/b.src; false", "build")
	failing.Artifacts = []string{"build"}
	w.Run(failing).Want(files.Failed, "build/b.src=half", "build: kept on this worker", `left out "build/a.src", which came unchanged from a cache`)
	w.Run(f.buildAlike("1 2", "", "build")).Want(files.Succeeded, "", "restored as job 1", "job 3 used was not kept: the build failed", "built [b.src ] into 1 2")
}

func TestJobWithoutRequiredArtifactsLeavesOutThoseOfItsCache(t *testing.T) {
	f, w := newCacheFixture(t)
	job := f.build("1", "", "build")
	job.Artifacts = []string{"build", "missing"}
	w.Run(job)
	w.Run(job).Want(files.Succeeded, "build/a.src=1")
	job.RequireArtifacts = true
	w.Run(job).Want(files.Failed, "", "came unchanged from a cache")
}

func TestIdleCachesStayWithinTheirLimit(t *testing.T) {
	f, _ := newCacheFixture(t)
	f.CacheLimit = 1500
	w := f.newWorker()
	fill := func(cache string) files.Result {
		return w.Run(withCaches("head -c 1000 /dev/zero >"+cache+"/f", cache))
	}
	first, second := fill("a").LeftCache, fill("b").LeftCache
	if w.HasCache(first) || !w.HasCache(second) {
		t.Errorf("the worker has the first cache: %v; the second: %v", w.HasCache(first), w.HasCache(second))
	}
	fill("a").Want(files.Succeeded, "", "restored", "--cache-limit")
}

func TestFailedJobLeavesOutReportsOfItsInputs(t *testing.T) {
	_, w := newCacheFixture(t)
	failing := withArtifacts("echo '<testsuite/>' >own.xml; false", "*.xml")
	failing.Inputs = []uint64{w.Run(withArtifacts("echo '<testsuite/>' >junit.xml; echo '<project/>' >pom.xml", "*.xml")).Job}
	w.Run(failing).Want(files.Failed, "own.xml=<testsuite/> pom.xml=<project/>", `left out "junit.xml"`)
}

func TestCacheHoldsNoSource(t *testing.T) {
	f, w := newCacheFixture(t)
	list := withCaches("echo has $(find vendor -type f | sort); touch vendor/lib/made", "vendor")
	list.Upload = f.Upload(t, map[string]string{"vendor/lib/tracked": "", "vendor/other/tracked": ""})
	w.Run(list)
	list.Upload = f.Upload(t, map[string]string{"main": ""})
	w.Run(list).Want(files.Succeeded, "", "has vendor/lib/made\n")
}

func TestEveryChangeOfACacheIsSaved(t *testing.T) {
	f, w := newCacheFixture(t)
	for _, step := range [][2]string{
		{"echo 1 >c/v; touch -d 2020-01-01 c/v", "1"},
		{"echo 2 >c/v; touch -d 2020-01-01 c/v", "2"},
		{"chmod 2750 c", "2 2750"},
		{"rm -r c", "755"},
	} {
		w.Run(withCaches(step[0], "c")).Want(files.Succeeded, "")
		f.newWorker().Run(withCaches("echo has $(find c -type f -exec cat {} +) $(stat -c %a c) $(ls -A c | grep weir)end",
			"c")).Want(files.Succeeded, "", "has "+step[1], " end")
	}
}

func TestCachesArriveAsASet(t *testing.T) {
	f, w := newCacheFixture(t)
	count := withCaches("echo has $(cat a/n b/n | wc -l); echo >>a/n; echo >>b/n", "a", "b")
	w.Run(count)
	f.newWorker().Run(count).Want(files.Succeeded, "", "has 2")
	f.ForgetCaches("b") // as if the saved cache b had not arrived yet
	f.newWorker().Run(count).Want(files.Succeeded, "", "the versions of a and b are from different builds", "has 0")
}

func TestCacheKeyAndClearingSeparateCaches(t *testing.T) {
	f, w := newCacheFixture(t)
	count := withCaches("echo >>a/n; echo >>b/n; echo has $(wc -l <a/n) $(wc -l <b/n)", "a", "b")
	w.Run(count)
	keyed := proto.CloneOf(count)
	keyed.CacheKey = "debug"
	w.Run(keyed).Want(files.Succeeded, "", `with the key "debug"`, "has 1 1")
	f.ForgetCaches("b")
	w.Files.Cleared = []*pb.ClearedCache{{Scope: w.Scope, Name: "b", Lease: 2}}
	w.Run(count).Want(files.Succeeded, "", "has 2 1")
}

func TestReaderGetsNewerVersions(t *testing.T) {
	f, w := newCacheFixture(t)
	reader := f.newWorker()
	reader.Scope, reader.Files.ReadScope = "pull requests", w.Scope
	list := withCaches("echo has $(ls ~/c).; touch ~/c/own", "~/c")
	w.Run(withCaches("touch ~/c/1", "~/c"))
	reader.Run(list).Want(files.Succeeded, "", "has 1.")
	reader.Run(list).Want(files.Succeeded, "", "has 1 own.")
	last := w.Run(withCaches("touch ~/c/2", "~/c")).Job
	reader.Run(list).Want(files.Succeeded, "", "has 1 2.")
	reader.Files.ReadClearedAtLease = last + 1
	f.ForgetScope(w.Scope)
	reader.Run(list).Want(files.Succeeded, "", "has .")
}

func TestEmptyStartDoesNotReplaceSavedCache(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(withCaches("head -c 100000 /dev/zero >~/c/large", "~/c"))
	unlucky := f.newWorker()
	f.FailNext(errNoLeader)
	unlucky.Run(withCaches("touch ~/c/small", "~/c")).Want(files.Succeeded, "", "could not be restored", "not saved for others: it started empty")
	unlucky.Run(withCaches("ls ~/c", "~/c")).Want(files.Succeeded, "", "large")
}

func TestCacheOfRelease030IsUsedUntilAJobFails(t *testing.T) {
	f, w := newCacheFixture(t)
	w.Run(script("true")) // the old cache below gets this job's lease
	f.SaveCache(t, runtime.GOOS+"/"+runtime.GOARCH+" host ./build of app", 1, map[string]string{"a.src": "old", "z.src": "kept"})
	idle := f.build("1", "", "build")
	idle.GetCommand().Argv[2] = "true" // a job that builds nothing does not show that the cache works
	w.Run(idle)
	w.Run(f.build("1", "false", "build")).Want(files.Failed, "", "so all count as changed", "built [a.src ] into 1 kept")
	w.Run(f.build("1", "false", "build")).Want(files.Failed, "", "starts empty")
	f.newWorker().Run(f.build("1", "", "build")).Want(files.Succeeded, "", "built [a.src ] into 1 kept")
	w.Run(f.build("1", "", "build")).Want(files.Succeeded, "", "built [] into 1 kept")
}
