//go:build linux

package sandbox_test

import (
	"io"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
	files "github.com/weirbuild/weir/workerd/internal/jobfiles/jobfilestest"
)

func TestKeptCheckoutIsForTheSameContainer(t *testing.T) {
	b := newFixture(t, container.Limits{})
	w := new(files.Cluster).NewWorker(t, b.executor, t.TempDir())
	job := func(user, text string, reopens uint64) *pb.JobSpec {
		spec := &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: shell(text)}, Caches: []string{"build", "/cache"}, KeepFailedMs: 60_000}
		spec.GetSandbox().User = user
		if reopens != 0 {
			spec.Reopens, spec.KeptOn, spec.KeepFailedMs = reopens, "w", 0
		}
		return spec
	}
	failed := w.Run(job("1000", "echo half >build/file; exit 1", 0)).Want(files.Failed, "", "is kept").Job
	w.Run(job("", "test ! -e build/file", failed)).Want(files.Succeeded, "", "does not have the directory")
	stored, err := b.engine.Prepare(t.Context(), engine.ImageRequest{Ref: "busybox"}, io.Discard)
	testenv.Must(t, err)
	defer stored.Close()
	pinned := job("1000", "test -O build/file -a -d /cache && cat build/file", failed)
	pinned.GetSandbox().Image = stored.Name // pin the image by its digest, as weir shell does
	same, err := b.engine.Prepare(t.Context(), engine.ImageRequest{Ref: stored.Name}, io.Discard)
	testenv.Must(t, err)
	defer same.Close()
	if same.ID != stored.ID {
		t.Errorf("%s was fetched again", stored.Name)
	}
	w.Run(pinned).Want(files.Succeeded, "", "as the failure left it", "half\n")

	failed = w.Run(job("1000", "echo half | tee build/file /cache/file left; exit 1", 0)).Want(files.Failed, "", "is kept").Job
	w.Scope, w.Files.KeptOwner = "viewer", &pb.KeptOwner{CacheScope: w.Scope}
	w.Run(job("1000", "test -O left -a ! -e build/file -a ! -e /cache/file", failed)).Want(files.Succeeded, "", "a copy of the directory")
}
