//go:build linux

package job_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder/job"
)

// stoppingBuilder runs one command, and then stops with an error.
type stoppingBuilder struct {
	job.Builder
	err error
}

func (b stoppingBuilder) Build(_ context.Context, r obuilder.Request, _ io.Writer) (string, error) {
	r.OnRunStep()
	r.OnCommandEnd()
	return "", b.err
}

func TestOutageBetweenStepsRepeatsJobWithConcurrencyKey(t *testing.T) {
	away := &outage.Error{Service: "a service", Err: errors.New("no answer")}
	for name, c := range map[string]struct {
		err        error
		isRepeated bool
	}{
		"the registry is unavailable":     {fmt.Errorf("fetch image busybox: %w", away), true},
		"the runtime hangs at the end":    {&container.CleanupError{Err: away}, false},
		"the step's result is not stored": {errors.New("read-only file system"), false},
	} {
		e, err := job.New(job.Config{
			Settings: jobdir.Settings{WorkDir: filepath.Join(t.TempDir(), "work"), Log: hclog.NewNullLogger()},
			Builder:  stoppingBuilder{err: c.err},
		})
		testenv.Must(t, err)
		kind := &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: `((from busybox) (run (shell "true")))`}}
		spec := &pb.JobSpec{Kind: kind, Concurrency: &pb.Concurrency{Key: "deploy"}}
		progress := new(executor.Progress)
		_, err = e.Run(t.Context(), executor.Task{Lease: 7, Spec: spec, Progress: progress}, io.Discard)
		hasStoppedAfterStep := progress.State() == pb.CommandState_COMMAND_STATE_STEP_SUCCEEDED
		if !errors.Is(err, c.err) || hasStoppedAfterStep == c.isRepeated || !progress.MayHaveStarted() {
			t.Errorf("%s: the command's state is %v, and the error %v", name, progress.State(), err)
		}
	}
}
