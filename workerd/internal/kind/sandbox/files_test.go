//go:build linux

package sandbox_test

import (
	"context"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func TestFilesAndCaches(t *testing.T) {
	b, cluster := newFixture(t, container.Limits{}), new(files.Cluster)
	w := cluster.NewWorker(t, b.executor, t.TempDir())
	job := func(text string) *pb.JobSpec {
		return &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: shell(text)}, Artifacts: []string{"out"}, Caches: []string{"/bin", "~/.cache", "/workspace/deps"}}
	}
	// The script checks that a cache at /bin keeps the image's programs, and that the cache deps
	// can be renamed, so is not a mount point.
	const count = "for d in /bin ~/.cache deps; do echo x >> $d/runs; wc -l < $d/runs; done | xargs > out; mv deps new; mv new deps"
	first := job(count + "; cat source >> out")
	first.Upload = cluster.Upload(t, map[string]string{"source": "uploaded"})
	second := job("cat out; " + count + "; exit 3")
	second.Inputs = []uint64{w.Run(first).Want(files.Succeeded, "out=1 1 1\nuploaded").Job}
	w.Run(second).Want(files.Failed, "out=2 2 2", "Cache /bin: kept on this worker", "1 1 1\nuploaded")
	w.RunUntil(job(count+"; echo ready; sleep 1000"), "ready", func(stop context.CancelCauseFunc) { stop(executor.ErrCancelled) }).Want(files.Cancelled, "")
	w.Run(job(count)).Want(files.Succeeded, "out=2 2 2", "Cache ~/.cache: restored as job 1")

	hungry := job(count + "; tail /dev/zero; exit 2")
	hungry.Limits = &pb.Limits{MemoryBytes: 32 << 20}
	w.Run(hungry).Want(files.Failed, "out=3 3 3", "memory limit")
	w.Run(job(count)).Want(files.Succeeded, "out=3 3 3")

	odd := job("true")
	odd.Caches = []string{"/etc/passwd", "/bin/sh/x"}
	if r := w.Run(odd).Want(files.Succeeded, ""); strings.Count(r.Log, "not used: the image has a file there") != 2 {
		t.Errorf("log:\n%s", r.Log)
	}
	odd.Caches = []string{"/run/secrets"}
	w.Run(odd).Want(files.Failed, "", "covers a directory that the container needs")
}

func TestCacheBelongsToTheImagesArchitecture(t *testing.T) {
	b := newFixture(t, container.Limits{})
	w := new(files.Cluster).NewWorker(t, b.executor, t.TempDir())
	images := []string{"busybox", enginetest.ServeForeignBusybox(t)}
	for _, want := range []string{"out=1", "out=2"} {
		for _, image := range images {
			job := shell("echo x >>/c/runs; wc -l </c/runs >out")
			job.Image = image
			w.Run(&pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: job}, Artifacts: []string{"out"}, Caches: []string{"/c"}}).Want(files.Succeeded, want)
		}
	}
}
