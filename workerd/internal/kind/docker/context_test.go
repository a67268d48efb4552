//go:build linux

package docker_test

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/dockertest"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/internal/phase"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Two checkouts that are written at the same moment may have different files of the same size and time.
func testSameSizeAndTime(b *fixture) {
	written := time.Now()
	for _, content := range []string{"first", "other"} {
		dir := b.TempDir()
		for name, text := range map[string]string{"Dockerfile": "FROM busybox\nCOPY twin /\nRUN cat /twin\n", "twin": "the " + content + " twin\n"} {
			file := filepath.Join(dir, name)
			if err := errors.Join(os.WriteFile(file, []byte(text), 0o644), os.Chtimes(file, written, written)); err != nil {
				b.Fatal(err)
			}
		}
		var log strings.Builder
		r := docker.Request{Context: dir, Dockerfile: filepath.Join(dir, "Dockerfile"), Job: &pb.DockerJob{}, Scratch: b.TempDir()}
		err := errors.Join(b.config.Engine.Build(b.Context(), r, &log), b.config.Engine.PlanRemoval(r)(b.Context()))
		if err != nil || !strings.Contains(log.String(), "the "+content+" twin") {
			b.Errorf("the build of the %s twin: %v\n%s", content, err, &log)
		}
	}
}

// A job does not reuse a cached COPY of files that lacked the worker's mark, as with release 0.6.0.
// It does reuse the cached COPY of another job.
func testUnmarkedCopy(b *fixture) {
	const dockerfile = "FROM busybox\nCOPY unmarked /\nARG BUILD\nRUN stat -c 'copied at %y' /unmarked\n"
	findTime := regexp.MustCompile(`copied at \d.*`).FindString
	p := b.newProject()
	git := p.commit(map[string]string{"Dockerfile": dockerfile, "unmarked": "the same in all builds"})
	var log strings.Builder
	r := docker.Request{Context: p.work, Dockerfile: filepath.Join(p.work, "Dockerfile"), Job: &pb.DockerJob{}, Scratch: b.TempDir()}
	err := b.config.Engine.Build(b.Context(), r, &log)
	testenv.Must(b, errors.Join(err, b.config.Engine.PlanRemoval(r)(b.Context())))
	job := pathJob("Dockerfile")
	_, first := b.run(git, job)
	job.BuildArgs = []*pb.EnvVar{{Name: "BUILD", Value: "second"}}
	_, second := b.run(git, job)
	if findTime(log.String()) == "" || findTime(first) <= findTime(log.String()) || findTime(second) != findTime(first) {
		b.Errorf("without a mark:\n%s\nthe first job:\n%s\nthe second:\n%s", &log, first, second)
	}
}

func testPhases(b *fixture) {
	ctx := phase.Start(b.Context(), 0)
	o, err := b.executor.Run(ctx, b.task(b.newProject().commit(map[string]string{"a": "a"}), inlineJob("FROM busybox\nRUN true\n")), io.Discard)
	var names []string
	for _, spent := range phase.Spent(ctx) {
		names = append(names, spent.Name)
	}
	if got := strings.Join(names, ", "); err != nil || got != "waiting, fetching, checking out, pulling the image, running" {
		b.Errorf("phases: %s; %v, %v", got, o, err)
	}
}

// Two workers whose disks round file times may give different files the same size and time.
func testOtherWorkerInSameSecond(b *fixture, daemon *dockertest.BuildKit) {
	disk, own, other := filepath.Join(b.TempDir(), "disk"), b.TempDir(), b.TempDir()
	b.commandOutput(testenv.Need(b, "mkfs.ext4", "e2fsprogs"), "-I", "128", disk, "1M")
	if said, err := exec.Command("mount", "-o", "loop", disk, own).CombinedOutput(); err != nil {
		b.Skipf("mount a disk: %v: %s", err, said)
	}
	defer func() { testenv.Must(b, syscall.Unmount(own, syscall.MNT_DETACH)) }()
	runner, err := supervise.New(b.Context()) // the fixture's supervisors are older than the mount, and do not see it
	testenv.Must(b, err)
	defer runner.Close()
	engine, err := docker.OpenBuildKit(b.Context(), docker.EngineConfig{BuildkitAddr: daemon.Addr, Dir: b.TempDir(), Runner: runner})
	testenv.Must(b, err)
	for dir, text := range map[string]string{own: "this worker", other: "that worker"} {
		testenv.Must(b, os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY file /\n"), 0o644))
		testenv.Must(b, os.WriteFile(filepath.Join(dir, "file"), []byte(text), 0o644))
	}
	// The remark on squashing comes after the times are set, and before the context is transferred.
	log := &watchedLog{want: "cannot squash", then: func() {
		b.commandOutput("touch", "-r", filepath.Join(own, "file"), filepath.Join(other, "file"))
		b.commandOutput(filepath.Join(daemon.Bin, "buildctl"), "--addr", daemon.Addr,
			"build", "--frontend", "dockerfile.v0", "--local", "context="+other, "--local", "dockerfile="+other)
	}}
	r := docker.Request{Context: own, Dockerfile: filepath.Join(own, "Dockerfile"), Job: &pb.DockerJob{Squash: true},
		Scratch: b.TempDir(), StageFile: filepath.Join(b.TempDir(), "stage.tar")}
	testenv.Must(b, engine.Build(b.Context(), r, log))
	if got := b.commandOutput("tar", "-xOf", r.StageFile, "file"); got != "this worker" {
		b.Errorf("the image has the file of %q\n%s", got, &log.text)
	}
}
