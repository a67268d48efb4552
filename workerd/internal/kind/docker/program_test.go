//go:build linux

package docker_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

// dockerFixture returns a fixture on a real Docker daemon. more holds extra fields for the daemon's
// configuration.
func dockerFixture(t *testing.T, r dockertest.Release, config, is string, more ...string) (*fixture, *dockertest.Docker) {
	t.Helper()
	var d *dockertest.Docker
	b := newFixture(t, func(b *fixture) docker.Engine {
		d = dockertest.StartDocker(t, r, b.registry, strings.Join(more, ""))
		b.registry.host = d.Registry
		t.Setenv("PATH", d.Bin+":"+os.Getenv("PATH"))
		t.Setenv("DOCKER_HOST", d.Host)
		t.Setenv("DOCKER_CONFIG", config)
		e, what, err := docker.Open(t.Context(), docker.EngineConfig{
			Kind:         docker.Auto,
			BuildkitAddr: "unix:///nosuch",
			Dir:          b.dir + "/steps",
			Runner:       b.runner,
		})
		testenv.Must(t, err)
		if !strings.HasPrefix(what, is) || !strings.HasSuffix(what, " with BuildKit") {
			t.Errorf("it is %s", what)
		}
		return e
	})
	b.hasContainerdStore = slices.Contains(more, containerdStore)
	return b, d
}

// TestDocker runs the jobs of TestBuildKit on Docker's daemon, with both its builders. It runs only
// those where Docker's behaviour or output differs, since a build takes seven times the CPU
// time.
func TestDocker(t *testing.T) {
	if !runInSubprocess(t) {
		return
	}
	b, daemon := dockerFixture(t, dockertest.Docker26, dockertest.Buildx(t), "Docker 26.")
	b.runWithOwnExecutors(subtests{
		"context": testDockerContext, "push": testPush, "failures": testDockerFailures, "cancel": testDockerCancel,
		"background": testBackgroundProcesses, "retries": testDockerRetries, "files": testFiles, "moved": testMovedBaseTag,
		"squashed": testSquash, "scopes": testCacheScopes, "arguments": testBuildArguments, "fresh": testNoCacheAndPull,
		"pushes": testSeveralPushes, "shm": testSharedMemory, "platforms": testSeveralPlatformsRefused, "replaced files": testReplacedFiles,
		"labels": testImageLabels, "refused pushes": testRefusedPushes, "own secrets": testOwnSecretsWithoutCache,
		"at most once": testAtMostOnce,
	})
	b.runWithSharedExecutor(subtests{
		"classic": testClassicBuilder, "killed": testDockerKilledClient, "secrets": testSecrets, "images": testDockerImages,
		"bases": testDockerBaseImages, "subdirectory": testContextSubdirectory, "needs BuildKit": testNeedsBuildKit,
		"classic options": testClassicOptions, "logins": testWorkerLogins, "public names": testPublicNames,
	})
	b.runWithOwnExecutors(subtests{"proxy": testTokensBehindProxy})
	t.Run("engine beside proxy", func(t *testing.T) {
		b := b.forSubtest(t)
		testEngineBesideProxy(b, daemon.Host, func(addr string) (docker.Engine, error) {
			t.Setenv("DOCKER_HOST", addr)
			return docker.OpenProgram(t.Context(), docker.EngineConfig{Dir: filepath.Join(b.dir, "steps"), Runner: b.runner})
		})
	})
	t.Run("history", func(t *testing.T) { testDockerHistory(b.forSubtest(t), daemon) })
	t.Run("classic scopes", func(t *testing.T) { testClassicScopes(b.forSubtest(t)) })
	t.Run("pruned meanwhile", func(t *testing.T) { testPruneDuringClassicBuild(b.forSubtest(t)) })
	t.Run("old buildx", func(t *testing.T) { testOldBuildx(b.forSubtest(t)) })
	t.Run("restarted", func(t *testing.T) { testEngineRestart(b.forSubtest(t), daemon, false, true) })
	t.Run("stopped at most once", func(t *testing.T) { testAtMostOnceWithEngineRestart(b.forSubtest(t), daemon) })
	_, _, err := docker.Open(t.Context(), docker.EngineConfig{Kind: docker.UseDocker, Dir: b.dir + "/steps", Runner: b.runner, Limits: smallLimits})
	if err == nil || !strings.Contains(err.Error(), "use --docker=buildkit") {
		t.Errorf("with limits: %v", err)
	}
}

// A daemon that keeps images in containerd's store, as new ones do by default, may not find them by the ids
// that docker writes, and cannot squash.
func TestDockerWithContainerdsImages(t *testing.T) {
	if !runInSubprocess(t) {
		return
	}
	b, _ := dockerFixture(t, dockertest.Docker26, dockertest.Buildx(t), "Docker 26.", containerdStore)
	b.runWithOwnExecutors(subtests{
		"files": testFiles, "squashed": testSquash, "moved": testMovedBaseTag, "platforms": testSeveralPlatforms,
		"discreet": testPushRevealsNothing, "replaced files": testReplacedFiles, "busy layers": testBusyLayers, "large push": testPushTooLarge,
	})
	b.runWithSharedExecutor(subtests{"logins": testWorkerLogins, "public names": testPublicNames})
	job := inlineJob("FROM busybox\nRUN echo with layers > /y\n")
	job.Squash, job.Push = true, b.registry.host+"/app/layers:1"
	b.mustBuild(nil, job, "the image keeps its layers\n", "\nPushed ")
}

// TestContainerdStoreInFull runs the remaining jobs of TestDocker with containerd's image store,
// for which regular CI has no time. A longer test name would make the paths of containerd's sockets
// too long.
func TestContainerdStoreInFull(t *testing.T) {
	testenv.ReleaseOnly(t)
	if !runInSubprocess(t) {
		return
	}
	b, daemon := dockerFixture(t, dockertest.Docker26, dockertest.Buildx(t), "Docker 26.", containerdStore)
	b.runWithOwnExecutors(subtests{
		"context": testDockerContext, "push": testPush, "failures": testDockerFailures, "cancel": testDockerCancel,
		"background": testBackgroundProcesses, "retries": testDockerRetries, "scopes": testCacheScopes, "arguments": testBuildArguments,
		"fresh": testNoCacheAndPull, "pushes": testSeveralPushes, "shm": testSharedMemory, "random histories": testLongHistory,
		"labels": testImageLabels, "refused pushes": testRefusedPushes,
		"directory modes": testDirectoryModes, "output in a cache mount": testOutputInCacheMount, "output in a base image": testOutputInBaseImage,
		"proxy": testTokensBehindProxy,
	})
	b.runWithSharedExecutor(subtests{
		"killed": testDockerKilledClient, "secrets": testSecrets, "images": testDockerImages, "bases": testDockerBaseImages,
		"subdirectory": testContextSubdirectory, "needs BuildKit": testNeedsBuildKit,
	})
	t.Run("history", func(t *testing.T) { testDockerHistory(b.forSubtest(t), daemon) })
	t.Run("restarted", func(t *testing.T) { testEngineRestart(b.forSubtest(t), daemon, false) })
}

// With its own image store, the daemon repeats a layer's transfer for 50 s before it says why that fails.
func TestDockerLayerFaults(t *testing.T) {
	testenv.ReleaseOnly(t)
	if !runInSubprocess(t) {
		return
	}
	b, _ := dockerFixture(t, dockertest.Docker26, dockertest.Buildx(t), "Docker 26.")
	b.runWithOwnExecutors(subtests{"busy layers": testBusyLayers, "large push": testPushTooLarge})
}

// containerdStore is the part of a daemon's configuration that selects containerd's image store.
const containerdStore = `, "features": {"containerd-snapshotter": true}`

// The jobs that matter for a docker with built-in BuildKit and only human-readable progress.
func TestOlderDocker(t *testing.T) {
	testenv.ReleaseOnly(t)
	if !runInSubprocess(t) {
		return
	}
	b, daemon := dockerFixture(t, dockertest.Docker20, "", "Docker 20.")
	b.runWithOwnExecutors(subtests{
		"files": testFiles, "context": testDockerContext, "failures": testDockerFailures, "aside": testInterleavedSecret,
		"cut off": testRegistryDisconnects, "squashed": testSquash, "scopes": testCacheScopes, "no cache": testMissingRegistryCache,
		"arguments": testBuildArguments, "fresh": testNoCacheAndPull, "shm": testSharedMemoryRefused,
		"platforms": testSeveralPlatformsRefused,
	})
	b.runWithSharedExecutor(subtests{
		"killed": testDockerKilledClient, "secrets": testSecrets, "bases": testDockerBaseImages, "size": testCacheSizeLimit,
		"logins": testWorkerLogins, "subdirectory": testContextSubdirectory, "public names": testPublicNames,
	})
	t.Run("restarted", func(t *testing.T) { testEngineRestart(b.forSubtest(t), daemon, false) })
}

// A daemon without experimental features, as most are, refuses to squash before it builds.
func TestDockerWithoutExperiments(t *testing.T) {
	if !runInSubprocess(t) {
		return
	}
	b, _ := dockerFixture(t, dockertest.Docker20, "", "Docker 20.", `, "experimental": false`)
	job := inlineJob("FROM busybox\nRUN echo with layers > /y\n")
	job.Squash = true
	b.mustBuild(nil, job, "the image keeps its layers\n")
}

// The failed step is identified even if docker prints only human-readable progress.
func testOldBuildx(b *fixture) {
	b.Setenv("DOCKER_CONFIG", dockertest.OldBuildx(b))
	e, err := docker.OpenProgram(b.Context(), docker.EngineConfig{Dir: filepath.Join(b.dir, "steps"), Runner: b.runner})
	if err != nil {
		b.Fatal(err)
	}
	old := b.withEngine(e)
	testDockerFailures(old)
	testRegistryDisconnects(old)
}

func testDockerContext(b *fixture) {
	p := b.newProject()
	git := p.commit(map[string]string{
		"app/Dockerfile": "FROM busybox\nARG V=none\nRUN echo first $V\nCOPY . /src/\nRUN ls -A /src; cat /src/file\n",
		"file":           "one\n",
	})
	job := pathJob("app/Dockerfile")
	job.BuildArgs = []*pb.EnvVar{{Name: "V", Value: "v 1"}}
	b.mustBuild(git, job, "first v 1\n", "one\n")
	job.IncludeGit = true
	b.mustBuild(git, job, ".git\n")
	job = inlineJob("FROM busybox AS one\nCOPY Dockerfile /x\nRUN echo made one; tail -n 1 /x\nFROM busybox\nRUN echo made two # and sent as text\n")
	job.Target = "one"
	b.mustBuild(nil, job, "made one\nRUN echo made two # and sent as text\n")
	job.CacheTo = b.registry.host + "/app:cache"
	b.mustFail(nil, job, "cannot export a cache")
}

// The classic builder is the one that can squash.
func testClassicBuilder(b *fixture) {
	job := inlineJob("FROM busybox\nRUN echo a > /a\nRUN echo b > /b\n")
	job.Squash, job.Push = true, b.registry.host+"/app:squashed"
	b.mustBuild(nil, job, "Step 3/3 : RUN echo b")
	if n := b.registry.countLayers(b, "app:squashed"); n != 2 {
		b.Errorf("%d layers, want the base's and one", n)
	}
	job = inlineJob("FROM busybox\nRUN echo by $ftp_proxy | tee /by\n")
	job.Squash = true
	b.withPassedEnv("ftp_proxy", "one").mustBuild(nil, job, "\nby one\n")
	b.withPassedEnv("ftp_proxy", "two").mustBuild(nil, job, "\n ---> Using cache\n")
	endCuts := b.registry.disconnectNext(2, func(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/v2/library/") })
	defer endCuts()
	job = inlineJob("FROM " + b.registry.host + "/library/busybox\nRUN echo pulled\n")
	job.Squash = true
	b.mustBuild(nil, job, "EOF; trying again in ", "\npulled\n")
	job = inlineJob("FROM busybox\nRUN echo exit code: 75; exit 9\n")
	job.Squash = true
	if o := b.mustFail(nil, job, "non-zero code: 9"); o.ExitCode != 9 {
		b.Errorf("%v", o)
	}
}

// Base images that the daemon already has are reported with their digests too.
func testDockerBaseImages(b *fixture) {
	b.commandOutput("docker", "pull", "busybox")
	pinned := "@" + b.registry.digest(b, "library/busybox")
	want := "based on docker.io/library/busybox:latest" + pinned
	for _, squash := range []bool{false, true} {
		job := inlineJob("FROM busybox AS one\nRUN echo made > /what\nFROM one\nRUN echo more > /what\n")
		job.Squash = squash
		if o := b.mustBuild(nil, job); o.Message != want {
			b.Errorf("squash %v: message %q, want %q", squash, o.Message, want)
		}
	}
	if o := b.mustBuild(nil, inlineJob("FROM scratch\nLABEL no=base\n")); o.Message != "" {
		b.Errorf("without a base: message %q", o.Message)
	}
	if b.hasContainerdStore { // the classic builder's image is not used
		return
	}
	job := inlineJob("ARG BASE=busybox\nFROM $BASE\nRUN echo made > /what\n")
	job.Squash = true
	// The log does not name the variable's image, and the daemon has it under the names of
	// all registries that it was pulled from.
	if o := b.mustBuild(nil, job, "\nBased on ", pinned+"\n"); !strings.HasPrefix(o.Message, "based on ") || !strings.HasSuffix(o.Message, pinned) {
		b.Errorf("a variable: message %q", o.Message)
	}
}

func testDockerFailures(b *fixture) {
	git := b.newProject().commit(map[string]string{"real": "FROM busybox\n", "link": "->real", "evil": "->/etc/hostname"})
	if o := b.mustFail(nil, inlineJob("FROM busybox\nRUN echo no: exit code: 75 >&2; exit 9\n"), "exit code: 9"); o.ExitCode != 9 {
		b.Errorf("%v", o)
	}
	b.mustFail(nil, inlineJob("FROM busybox\nRNU x\n"), "nknown instruction: RNU")
	b.mustFail(nil, inlineJob("FROM "+b.registry.host+"/nosuch\n"), "not found")
	b.mustFail(git, pathJob("link"), "symbolic link")
	b.mustFail(git, inlineJob("FROM busybox\nCOPY evil /x\n"), "not found")
}

func testDockerCancel(b *fixture) {
	marker := fmt.Sprintf("sleep 2%09d", os.Getpid())
	b.checkTimeLimit()
	b.runAndCancel(inlineJob("FROM busybox\nRUN trap '' TERM INT; echo begun; "+marker+"\n"), "begun\n")
	b.waitUntil("the step's process to end", func() bool { return !isProcessRunning(marker) })
}

func testDockerRetries(b *fixture) {
	job := inlineJob("FROM busybox\nRUN echo retried > /what\n")
	job.Push = b.registry.host + "/app/retried:1"
	b.registry.failNext(2, isManifestPush("app/retried"))
	b.mustBuild(nil, job, "; trying again in ", "\nPushed ")
	b.checkPushToUnreachableRegistry()
}
