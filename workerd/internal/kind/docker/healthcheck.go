//go:build linux

package docker

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/health"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
)

// Dockerfiles that need no registry. oneStepDockerfile also runs a step, and is used if a test program
// exists for this architecture.
const (
	emptyDockerfile   = "FROM scratch\nLABEL weir=healthcheck\n"
	oneStepDockerfile = "FROM scratch\nCOPY true /true\nRUN [\"/true\"]\n"
)

// Healthcheck implements executor.Checked. It builds an empty image.
func (e *Executor) Healthcheck(ctx context.Context) error {
	return executor.Healthcheck(ctx, &pb.JobSpec{}, func(ctx context.Context, t executor.Task, out io.Writer) (*pb.Outcome, error) {
		return e.area.Run(ctx, t, out, func(a *jobdir.Attempt) (*pb.Outcome, error) {
			if err := e.buildTrivialImage(ctx, a); err != nil {
				return nil, err
			}
			return executor.Succeeded("", nil), nil
		})
	})
}

func (e *Executor) buildTrivialImage(ctx context.Context, a *jobdir.Attempt) (err error) {
	if err := a.Prepare(ctx, jobdir.Contents{}, io.Discard); err != nil {
		return err
	}
	job := &pb.DockerJob{Dockerfile: &pb.DockerJob_Contents{Contents: emptyDockerfile}}
	if program, ok := health.Program(); ok {
		program = append(program, rand.Text()...) // random trailing bytes keep the step from being cached
		if err := os.WriteFile(filepath.Join(a.Checkout(), "true"), program, 0o755); err != nil {
			return err
		}
		job.Dockerfile = &pb.DockerJob_Contents{Contents: oneStepDockerfile}
	}
	r := Request{Context: a.Checkout(), Job: job, DiscardCache: true}
	if r.Scratch, err = a.Scratch("engine"); err != nil {
		return err
	}
	if r.Dockerfile, err = prepareDockerfile(a, a.Checkout(), r.Context, job); err != nil {
		return err
	}
	if err := e.writeDockerConfig(r, []byte(`{"auths":{}}`)); err != nil {
		return err
	}
	err = e.cfg.Engine.Build(ctx, r, io.Discard)
	return errors.Join(err, e.cfg.Engine.PlanRemoval(r)(ctx), ctx.Err())
}
