// Package jobdirtest gives a Go function the directory of a job, with the worker's real code for uploads,
// inputs, caches and artifacts. It starts no process, so it works on a fake clock.
package jobdirtest

import (
	"context"
	"io"
	"path/filepath"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
)

// Area is a worker's work directory.
type Area struct{ area *jobdir.Area }

// Open makes the work directory.
func Open(workDir string) (*Area, error) {
	area, err := jobdir.Open(jobdir.Settings{WorkDir: workDir}, jobdir.Host)
	return &Area{area}, err
}

// PackedArtifactsDir returns where a worker keeps the artifacts that it offers again after a restart.
func PackedArtifactsDir(workDir string) string {
	return filepath.Join(workDir, jobfiles.DirName, "artifacts")
}

// Run prepares a task's checkout, calls build, and then keeps the artifacts and caches.
func (a *Area) Run(
	ctx context.Context,
	t executor.Task,
	out io.Writer,
	build func(checkout string) (*pb.Outcome, error),
) (*pb.Outcome, error) {
	return a.area.Run(ctx, t, out, func(dir *jobdir.Attempt) (*pb.Outcome, error) {
		if err := dir.Prepare(ctx, jobdir.Contents{Dir: "."}, out); err != nil {
			return nil, err
		}
		// All workers show the same path, as with --job-paths same, so that they share their saved caches.
		if _, err := dir.Start(ctx, jobdir.View{Checkout: "/checkout"}, out); err != nil {
			return nil, err
		}
		return build(dir.Checkout())
	})
}
