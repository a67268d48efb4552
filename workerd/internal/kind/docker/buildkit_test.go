//go:build linux

package docker_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

// buildkitFixture is a fixture on a real buildkitd.
func buildkitFixture(t *testing.T) (*fixture, *dockertest.BuildKit) {
	t.Helper()
	var d *dockertest.BuildKit
	b := newFixture(t, func(b *fixture) docker.Engine {
		d = dockertest.StartBuildKit(t, b.registry.host)
		t.Setenv("PATH", d.Bin+":"+os.Getenv("PATH"))
		e, err := docker.OpenBuildKit(t.Context(), b.engineConfig(d))
		testenv.Must(t, err)
		return e
	})
	b.engineRetries = true
	return b, d
}

func (b *fixture) engineConfig(d *dockertest.BuildKit) docker.EngineConfig {
	return docker.EngineConfig{BuildkitAddr: d.Addr, BuildkitRoot: d.Root(), Dir: filepath.Join(b.dir, "steps"), Runner: b.runner}
}

func TestBuildKit(t *testing.T) {
	if !runInSubprocess(t) {
		return
	}
	b, daemon := buildkitFixture(t)
	b.runWithOwnExecutors(subtests{
		"context": testBuildContext, "choices": testBuildOptions, "push": testPush, "caches": testRegistryCache, "failures": testFailures,
		"retries": testRetries, "pulls": testPulls, "cut off": testRegistryDisconnects, "moved": testMovedBaseTag,
		"cancel": testCancel, "time limit": (*fixture).checkTimeLimit, "background": testBackgroundProcesses,
		"sent as text": testInlineDockerfile, "squashed": testSquash, "scopes": testCacheScopes, "arguments": testBuildArguments,
		"fresh": testNoCacheAndPull, "pushes": testSeveralPushes, "shm": testSharedMemory, "platforms": testSeveralPlatforms,
		"labels": testImageLabels, "refused pushes": testRefusedPushes, "inline cache": testInlineCache,
		"discreet": testPushRevealsNothing, "files": testFiles, "files of platforms": testFilesOfSeveralPlatforms,
		"replaced files": testReplacedFiles, "times of uploads": testUploadTimes, "own secrets": testOwnSecretsWithoutCache,
		"at most once":            testAtMostOnce,
		"output in a cache mount": testOutputInCacheMount, "output in a base image": testOutputInBaseImage,
	})
	b.runWithSharedExecutor(subtests{
		"killed": testKilledClient, "secrets": testSecrets, "shared step": testSharedStep,
		"big line": testLongLine, "passed": testPassedEnv, "size": testCacheSizeLimit,
		"subdirectory": testContextSubdirectory, "phases": testPhases, "logins": testWorkerLogins,
		// These subtests rely on the daemon still holding the context of their previous build.
		"same size and time": testSameSizeAndTime, "random histories": testShortHistory, "directory modes": testDirectoryModes,
		"same second": testOtherBuildInSameSecond,
	})
	b.runWithOwnExecutors(subtests{"busy layers": testBusyLayers, "proxy": testTokensBehindProxy, "large push": testPushTooLarge})
	t.Run("engine beside proxy", func(t *testing.T) {
		b := b.forSubtest(t)
		testEngineBesideProxy(b, daemon.Addr, func(addr string) (docker.Engine, error) {
			c := b.engineConfig(daemon)
			c.BuildkitAddr = addr
			return docker.OpenBuildKit(t.Context(), c)
		})
	})
	t.Run("history", func(t *testing.T) { testBuildKitHistory(b.forSubtest(t), daemon) })
	t.Run("restarted", func(t *testing.T) { testBuildKitRestart(b.forSubtest(t), daemon) })
	t.Run("daemon gone", func(t *testing.T) { testDaemonDown(b.forSubtest(t), daemon) })
}

// A build reads its Dockerfile and files from the checkout, without .git. A cached step replays its log,
// with a note if that log may come from other sources.
func testBuildContext(b *fixture) {
	p := b.newProject()
	one := p.commit(map[string]string{
		"app/Dockerfile": "FROM busybox\nARG V=none\nRUN echo first $V\nCOPY . /src/\nRUN ls -A /src; cat /src/file\n",
		"file":           "one\n",
	})
	job := pathJob("app/Dockerfile")
	job.BuildArgs = []*pb.EnvVar{{Name: "V", Value: "v 1"}}
	b.mustBuild(one, job, "] RUN echo first v 1\nfirst v 1\n[", "] RUN ls -A /src; cat /src/file\napp\nfile\none\n")
	b.mustBuild(one, job, "] RUN echo first v 1\n---> cached; its log:\nfirst v 1\n", "---> cached; its log:\napp\nfile\none\n")

	two := p.commit(map[string]string{"file": "two\n"})
	b.mustBuild(two, job, "---> cached; its log:\nfirst v 1\n", "\napp\nfile\ntwo\n")
	b.mustBuild(one, job, "---> cached; log of its last run here, with other sources or build arguments:\napp\nfile\ntwo\n")

	job.IncludeGit = true
	b.mustBuild(two, job, "\n.git\napp\nfile\ntwo\n")
}

// An inline Dockerfile is written to the context, replacing whatever the repository has there.
func testInlineDockerfile(b *fixture) {
	const text = "FROM busybox\nCOPY Dockerfile /x\nRUN tail -n 1 /x # and not: cat\n"
	b.mustBuild(nil, inlineJob(text), "RUN tail -n 1 /x # and not: cat\n")
	p := b.newProject()
	b.mustBuild(p.commit(map[string]string{"Dockerfile": "FROM nosuch\n"}), inlineJob(text+"# over a file"), "\n# over a file")
	b.mustBuild(p.commit(map[string]string{"file": "kept\n"}),
		inlineJob("FROM busybox\nCOPY . /src/\nRUN ls -A /src; cat /src/file\n"), "Dockerfile\nfile\nkept\n")
	target := filepath.Join(b.TempDir(), "target")
	if err := os.WriteFile(target, []byte("safe"), 0o600); err != nil {
		b.Fatal(err)
	}
	b.mustBuild(b.newProject().commit(map[string]string{"Dockerfile": "->" + target}), inlineJob(text+"# over a link"), "\n# over a link")
	if now, err := os.ReadFile(target); err != nil || string(now) != "safe" {
		b.Errorf("behind a link now is %q, %v", now, err)
	}
	b.mustBuild(b.newProject().commit(map[string]string{"Dockerfile/file": "in a directory\n"}),
		inlineJob("FROM busybox\nCOPY Dockerfile /x\nRUN cat /x/file\n"), "in a directory\n")
}

func testBuildOptions(b *fixture) {
	text := "FROM busybox AS one\nRUN echo made one\nFROM busybox AS two\nARG TARGETARCH\nRUN echo made two for $TARGETARCH\n"
	job := inlineJob(text)
	job.Target = "one"
	b.mustBuild(nil, job, "\nmade one\n")
	job.Target, job.Platform = "two", "linux/amd64"
	b.mustBuild(nil, job, "\nmade two for amd64\n")
	job.Target = "three"
	b.mustFail(nil, job, "three")
}

// A job that asks for squashing and also uses BuildKit-only features is built.
func testSquash(b *fixture) {
	job := inlineJob("FROM busybox\nRUN --mount=type=cache,target=/c echo mounted | tee /c/x /y\n")
	job.Squash, job.Push = true, b.registry.host+"/app/both:1"
	b.mustBuild(nil, job, "mounted\n", "\nPushed ")
	if got := b.registry.readImageFile(b, "app/both:1", "y"); got != "mounted\n" {
		b.Errorf("pushed is %q", got)
	}
}

func testPush(b *fixture) {
	job := inlineJob("FROM busybox\nRUN echo pushed > /what\n")
	job.Push = b.registry.host + "/app/web:v1"
	o := b.mustBuild(nil, job, "\nPushing "+job.Push+"\n", "\nPushed ")
	if want := "based on docker.io/library/busybox:latest@" + b.registry.digest(b, "library/busybox"); o.Message != want {
		b.Errorf("message %q, want %q", o.Message, want)
	}
	if want := b.registry.host + "/app/web@" + b.registry.digest(b, "app/web:v1"); o.Output != want {
		b.Errorf("output %q, want %q", o.Output, want)
	}
	if all, err := b.measured.Gather(); err != nil || len(all) != 1 {
		b.Errorf("the push is not measured: %v, %v", all, err)
	}
	for _, not := range []string{b.registry.host + "/other:v1", b.registry.host + "/application:v1", "app:v1", "someone/../x:1"} {
		job.Push = not
		b.mustFail(nil, job, "push")
	}
	job.Push, job.CacheTo = "", b.registry.host+"/elsewhere:cache"
	b.mustFail(nil, job, "this worker does not allow pushes to "+b.registry.host+"/elsewhere: it allows only ")
}

// A cache exported to the registry serves a build that has no local cache.
func testRegistryCache(b *fixture) {
	job := inlineJob("FROM busybox\nRUN echo cached > /what; echo ran\n")
	job.CacheTo = b.registry.host + "/app:cache"
	b.mustBuild(nil, job, "\nran\n")
	_ = b.registry.digest(b, "app:cache")
	job.CacheTo, job.CacheFrom = "", []string{b.registry.host + "/app:cache"}
	b.mustBuild(nil, job, "---> cached")
	testMissingRegistryCache(b)
}

// A missing or unreachable cache neither fails a build nor hides the real cause of a failure.
func testMissingRegistryCache(b *fixture) {
	for _, cache := range []string{b.registry.host + "/app:nosuch", unreachableAddr + "/app:cache"} {
		job := inlineJob("FROM busybox\nRUN echo without " + cache + "\n")
		job.CacheFrom = []string{cache}
		if b.engineRetries { // BuildKit reports the missing cache itself
			b.mustBuild(nil, job, "\n---> continuing without this cache: ")
		}
		b.mustBuild(nil, job, "without "+cache)
		job = inlineJob("FROM busybox\nRUN exit 6\n")
		job.CacheFrom = []string{cache}
		if o := b.mustFail(nil, job, "exit code: 6"); o.ExitCode != 6 {
			b.Errorf("%v", o)
		}
	}
}

func testFailures(b *fixture) {
	p := b.newProject()
	git := p.commit(map[string]string{
		"real": "FROM busybox\n", "link": "->real", "dir/x": "", "dirlink": "->dir", "evil": "->/etc/hostname", "up": "->../../../../etc/hostname",
	})
	if o := b.mustFail(nil, inlineJob("FROM busybox\nRUN echo no: exit code: 75 >&2; exit 9\n"), "exit code: 9"); o.ExitCode != 9 {
		b.Errorf("%v", o)
	}
	b.mustFail(nil, inlineJob("FROM busybox\nRNU x\n"), "unknown instruction: RNU")
	b.mustFail(nil, inlineJob("FROM "+b.registry.host+"/nosuch\n"), "not found")
	b.mustFail(nil, inlineJob("FROM busybox\nCOPY nosuch /x\n"), `"/nosuch": not found`)
	for path, says := range map[string]string{
		"link":          "symbolic link",
		"dirlink/x":     "symbolic link",
		"evil":          "symbolic link",
		"nosuch":        "does not exist in the repository",
		"real/x":        "does not exist in the repository",
		"dir":           "not a regular file",
		"../real":       "outside the repository",
		"/etc/hostname": "outside the repository",
	} {
		b.mustFail(git, pathJob(path), says)
	}
	for _, link := range []string{"evil", "up"} { // a copy never leaves the context
		b.mustFail(git, inlineJob("FROM busybox\nCOPY "+link+" /x\n"), "not found")
	}
}

// A flaky registry is retried, even after BuildKit has given up, and the build continues.
func testRetries(b *fixture) {
	job := inlineJob("FROM busybox\nRUN echo retried > /what\n")
	job.Push = b.registry.host + "/app/retried:1"
	b.registry.failNext(8, isManifestPush("app/retried"))
	b.mustBuild(nil, job, " is unavailable: push "+job.Push+": ", "500 Internal Server Error: stumbled", "\nPushed ")
	b.checkPushToUnreachableRegistry()
}

// A job waits for an unreachable registry, and then fails as the worker's fault.
func (b *fixture) checkPushToUnreachableRegistry() {
	b.Helper()
	job := inlineJob("FROM busybox\nRUN echo retried > /what\n")
	job.Push = unreachableAddr + "/app:1"
	var out bytes.Buffer
	o, err := b.withOutageLimit(3*time.Second).executor.Run(b.Context(), b.task(nil, job), &out)
	if err == nil || !strings.Contains(err.Error(), "push "+job.Push) || !strings.Contains(out.String(), "registry "+unreachableAddr+" is unavailable") {
		b.Errorf("%v, %v\n%s", o, err, out.String())
	}
}

// A base image is pulled even from a registry that fails for a while, and a cancelled build does not wait
// for a registry that hangs.
func testPulls(b *fixture) {
	manifests := func(r *http.Request) bool { return strings.Contains(r.URL.Path, "/pulled/manifests/") }
	blobs := func(r *http.Request) bool { return strings.Contains(r.URL.Path, "/pulled/blobs/") }
	if err := remote.Write(b.registry.ref(b, "pulled:v1"), fetchtest.Image(b, nil, []fetchtest.Entry{fetchtest.File("pulled", "x", 0o644)})); err != nil {
		b.Fatal(err)
	}
	dockerfile := "FROM " + b.registry.host + "/pulled:v1 AS pulled\nFROM busybox\nCOPY --from=pulled /pulled /\nRUN cat /pulled\n"
	ctx, cancel := context.WithCancelCause(b.Context())
	asked := make(chan struct{})
	once := sync.Once{}
	b.registry.stallRequests(func(r *http.Request) bool {
		if blobs(r) {
			once.Do(func() { close(asked) })
			return true
		}
		return false
	})
	go func() {
		<-asked
		cancel(executor.ErrCancelled)
	}()
	if o, err := b.executor.Run(ctx, b.task(nil, inlineJob(dockerfile)), io.Discard); err != nil || o.Kind != pb.OutcomeKind_OUTCOME_CANCELLED {
		b.Errorf("%v, %v", o, err)
	}
	b.registry.stallRequests(nil)
	b.registry.failNext(8, manifests)
	b.mustBuild(nil, inlineJob(dockerfile), "; trying again in ", "] RUN cat /pulled\nx")
}

// A cancelled build ends within its grace period, and leaves no process running.
func testCancel(b *fixture) {
	marker := fmt.Sprintf("sleep 1%09d", os.Getpid())
	b.runAndCancel(inlineJob("FROM busybox\nRUN trap '' TERM INT; echo begun; "+marker+"\n"), "\nbegun\n")
	b.waitUntil("the step's process to end", func() bool { return !isProcessRunning(marker) })
}

// Background processes end with their step.
func testBackgroundProcesses(b *fixture) {
	marker := fmt.Sprintf("sleep 3%09d", os.Getpid())
	b.mustBuild(nil, inlineJob("FROM busybox\nRUN (setsid "+marker+" &); echo left\n"), "left\n")
	b.waitUntil("the step's process to end", func() bool { return !isProcessRunning(marker) })
}

// A line of any length is never held in memory, and the build runs to its end beyond its log limit.
// BuildKit takes a minute of CPU time for a gigabyte.
func testLongLine(b *fixture) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	task := b.task(nil, inlineJob("FROM busybox\nRUN head -c 30000000 /dev/zero | tr '\\0' x\nRUN exit 4\n"))
	task.LogLimit = 1 << 20
	var out bytes.Buffer
	o, err := executor.Standard(b.executor, "w").Run(b.Context(), task, &out)
	if err != nil || o.ExitCode != 4 || !strings.Contains(out.String(), "xxx\n[log limit of 1MiB reached") {
		b.Errorf("%v, %v, %d bytes of log", o, err, out.Len())
	}
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapSys) - int64(before.HeapSys); grown > 20<<20 || out.Len() > 2<<20 {
		b.Errorf("%d bytes of log, %d more of memory", out.Len(), grown)
	}
}

// A worker's variable reaches the steps that ask for it, and a proxy variable reaches all steps. Neither is
// part of the cache key.
func testPassedEnv(b *fixture) {
	const ask = "RUN --mount=type=secret,id=PASSED --mount=type=secret,id=NOT_SET echo $(cat " +
		"/run/secrets/PASSED) $(cat /run/secrets/NOT_SET || echo none) by $ftp_proxy"
	job := inlineJob("FROM busybox\n" + ask + "\n")
	b.withPassedEnv("ftp_proxy", "one").mustBuild(nil, job, "\n"+os.Getenv("PASSED")+" none by one\n")
	b = b.withPassedEnv("PASSED", "another").withPassedEnv("ftp_proxy", "two")
	b.mustBuild(nil, job, "---> cached")
	b.mustBuild(nil, inlineJob(job.GetContents()+ask+" now\n"), "\nanother none by two now\n")
	job = inlineJob(job.GetContents() + ask + " for the job\n")
	job.BuildArgs = []*pb.EnvVar{{Name: "ftp_proxy", Value: "three"}}
	b.mustBuild(nil, job, "\nanother none by three for the job\n")
}

// If the daemon is down, the worker is to blame, not the build.
func testDaemonDown(b *fixture, d *dockertest.BuildKit) {
	d.Stop()
	o, err := b.withOutageLimit(2*time.Second).executor.Run(b.Context(), b.task(nil, inlineJob("FROM busybox\n")), io.Discard)
	if err == nil || !strings.Contains(err.Error(), "connect") {
		b.Errorf("%v, %v", o, err)
	}
	if _, err := docker.OpenBuildKit(b.Context(), b.engineConfig(d)); err == nil || !strings.Contains(err.Error(), "--buildkit-addr") {
		b.Errorf("opened without a daemon: %v", err)
	}
}

func testInlineCache(b *fixture) {
	job := inlineJob("FROM busybox\nRUN touch /inline\n")
	job.Push, job.BuildArgs = b.registry.host+"/app:inline", []*pb.EnvVar{{Name: "BUILDKIT_INLINE_CACHE", Value: "1"}}
	b.mustBuild(nil, job)
	if config := string(b.readImageConfig("app:inline")); !strings.Contains(config, "moby.buildkit.cache.v0") {
		b.Errorf("the image has no cache: %s", config)
	}
}
