//go:build linux

package docker_test

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
)

func TestBuildKitOnSmallDisk(t *testing.T) {
	if !runInSubprocess(t) {
		return
	}
	testenv.Must(t, syscall.Mount("", os.TempDir(), "", syscall.MS_REMOUNT, "size=96m"))
	b, daemon := buildkitFixture(t)
	t.Run("reported", func(t *testing.T) { testFullDiskIsReported(b.forSubtest(t), daemon) })
	t.Run("pruned", func(t *testing.T) { testPruneFullDisk(b.forSubtest(t)) })
}

// A build that fails after filling the engine's disk reports that, and the next build is not affected.
func testFullDiskIsReported(b *fixture, daemon *dockertest.BuildKit) {
	job := inlineJob("FROM busybox\nRUN head -c 400000000 /dev/zero >/big || { sleep 2; rm /big; exit 3; }\n")
	if o := b.mustFail(nil, job, "exit code: 3; the disk of "+daemon.Root()+" was nearly full during the build"); o.ExitCode != 3 {
		b.Errorf("%v", o)
	}
	if o := b.mustFail(nil, inlineJob("FROM busybox\nRUN exit 4\n"), "exit code: 4"); strings.Contains(o.Message, "disk") {
		b.Errorf("with room: %v", o)
	}
}

// A disk that builds have filled is reported and pruned.
func testPruneFullDisk(b *fixture) {
	t, engine, dir := b.T, b.config.Engine, os.TempDir()
	if !strings.HasPrefix(engine.Dir(), dir) {
		t.Fatalf("BuildKit is in %s, not on the small disk", engine.Dir())
	}
	job := inlineJob("FROM busybox\nRUN head -c 50000000 /dev/zero >/big; echo written\n")
	b.mustBuild(nil, job, "\nwritten\n")
	left, task := "", b.task(nil, job)
	task.CacheLeft = func(name string) { left = name }
	if _, err := b.executor.Run(t.Context(), task, io.Discard); err != nil || left == "" {
		t.Errorf("the job has left %q: %v", left, err)
	}
	if err := b.executor.Prune(t.Context(), time.Hour, nil); err != nil || !b.executor.HasCache(left) {
		t.Errorf("what was used just now is said to be pruned: %v", err)
	}
	b.mustBuild(nil, job, "---> cached")
	k := &diskspace.Pruner{
		Log:     hclog.NewNullLogger(),
		Running: func() int { return 0 },
		Caches:  []diskspace.Cache{{Name: "BuildKit's cache", Dir: engine.Dir(), FreePercent: 70, Prune: b.executor.Prune}},
	}
	ctx, cancel := context.WithCancel(t.Context())
	told, ended := make(chan string, 2), make(chan struct{})
	go func() { defer close(ended); k.Run(ctx, func() { told <- k.Why() }) }()
	if why := testenv.Receive(b, told); !strings.Contains(why, "70% required: pruning BuildKit's cache") {
		t.Errorf("told %q", why)
	}
	if why := testenv.Receive(b, told); why != "" {
		t.Errorf("afterwards told %q", why)
	}
	cancel()
	testenv.Receive(b, ended)
	if free, _, err := diskspace.FreePercent(dir); err != nil || free < 70 {
		t.Errorf("%.1f %% are free, %v", free, err)
	}
	if b.executor.HasCache(left) {
		t.Error("what the job has left is said to be there still")
	}
	b.mustBuild(nil, job, "\nwritten\n")
}

// The daemon keeps no image of a finished job, and its cache for later builds can be pruned.
func testDockerImages(b *fixture) {
	if out, err := exec.Command("docker", "pull", "busybox").CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	images := func() []string {
		b.Helper()
		out, err := exec.Command("docker", "images", "--all", "--format", "{{.ID}} {{.Repository}}:{{.Tag}}").Output()
		if err != nil {
			b.Fatal(err)
		}
		return slices.Sorted(strings.Lines(string(out))) // docker sorts by creation time, to the second
	}
	before := images()
	same := func(after string) {
		b.Helper()
		if now := images(); !slices.Equal(now, before) {
			b.Errorf("images before: %q, after %s: %q", before, after, now)
		}
	}
	checkHealthy(b)
	same("a health check")
	job := inlineJob("FROM busybox\nRUN echo kept | tee /what\n")
	b.mustBuild(nil, job, " kept | tee /what\nkept\n")
	same("a build")
	job.Push = b.registry.host + "/app:kept"
	b.mustBuild(nil, job, "---> cached; its log:\nkept\n", "\nPushed ")
	same("a push")
	b.mustFail(nil, inlineJob("FROM busybox\nRUN exit 3\n"), "exit code: 3")
	same("a failure")

	ctx, stop := context.WithCancel(b.Context())
	var background sync.WaitGroup
	background.Go(func() { b.executor.RemoveImages(ctx) })
	b.mustBuild(nil, job)
	stop()
	background.Wait()
	same("a removal after the result")

	c := docker.EngineConfig{Dir: filepath.Join(b.dir, "steps"), Runner: b.runner}
	left := "weir-built:" + docker.WorkerMarkPrefix(c.Dir) + "left"
	if out, err := exec.Command("docker", "tag", "busybox", left).CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	engine, err := docker.OpenProgram(b.Context(), c)
	if err != nil {
		b.Fatal(err)
	}
	same("a crash")
	layers := engine.Dir()
	if !b.hasContainerdStore {
		layers = filepath.Join(layers, "overlay2")
	}
	if info, err := os.Stat(layers); err != nil || !info.IsDir() {
		b.Errorf("the daemon's directory is %q: %v", engine.Dir(), err)
	}
	if err := engine.Prune(b.Context(), 24*time.Hour); err != nil {
		b.Error(err)
	}
	b.mustBuild(nil, job, "---> cached")
	if err := engine.Prune(b.Context(), 0); err != nil {
		b.Error(err)
	}
	b.mustBuild(nil, job, " kept | tee /what\nkept\n")
}

// The classic builder keeps a finished stage as an image without a name, which Docker would prune.
func testPruneDuringClassicBuild(b *fixture) {
	job := inlineJob("FROM busybox AS first\nRUN echo for the last stage >/made\n" +
		"FROM busybox\nRUN trap 'exit 0' USR1; echo waiting; while :; do sleep 0.1; done\nCOPY --from=first /made /\n")
	job.Squash = true
	out := &watchedLog{want: "\nwaiting\n", then: func() {
		if err := b.executor.Prune(b.Context(), 0, nil); err != nil {
			b.Error(err)
		}
		if output, err := exec.Command("sh", "-c", "docker kill --signal USR1 $(docker ps --quiet)").CombinedOutput(); err != nil {
			b.Errorf("end the step: %v: %s", err, output)
		}
	}}
	o, err := b.executor.Run(b.Context(), b.task(nil, job), out)
	if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		b.Errorf("%v, %v\n%s", o, err, out.text.String())
	}
	testenv.Must(b, b.executor.Prune(b.Context(), 0, nil))
	if left := b.commandOutput("docker", "images", "--quiet", "--filter", "dangling=true"); strings.TrimSpace(left) != "" {
		b.Errorf("images that were not pruned after the build: %s", left)
	}
}
