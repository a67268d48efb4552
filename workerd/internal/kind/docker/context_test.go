//go:build linux

package docker_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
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

// Two builds in one second may have different files of the same size and time.
func testOtherBuildInSameSecond(b *fixture) {
	own, other := b.TempDir(), b.TempDir()
	for dir, text := range map[string]string{own: "this build", other: "that build"} {
		testenv.Must(b, os.WriteFile(filepath.Join(dir, "Dockerfile"), []byte("FROM scratch\nCOPY file /\n"), 0o644))
		testenv.Must(b, os.WriteFile(filepath.Join(dir, "file"), []byte(text), 0o644))
	}
	// The remark on squashing comes after the times are set, and before the context is transferred.
	build := func(dir string, beforeTransfer func()) string {
		log := &watchedLog{want: "cannot squash", then: beforeTransfer}
		r := docker.Request{Context: dir, Dockerfile: filepath.Join(dir, "Dockerfile"), Job: &pb.DockerJob{Squash: true},
			Scratch: b.TempDir(), StageFile: filepath.Join(b.TempDir(), "stage.tar")}
		testenv.Must(b, errors.Join(b.config.Engine.Build(b.Context(), r, log), b.config.Engine.PlanRemoval(r)(b.Context())))
		return b.commandOutput("tar", "-xOf", r.StageFile, "file")
	}
	build(other, func() {})
	got := build(own, func() { b.commandOutput("touch", "-r", filepath.Join(other, "file"), filepath.Join(own, "file")) })
	if got != "this build" {
		b.Errorf("the image has the file of %q", got)
	}
}
