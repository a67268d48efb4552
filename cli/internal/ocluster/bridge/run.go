//go:build linux

package bridge

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

const (
	// popTimeout is how long a granted job waits for the OCluster worker to request a job. After
	// that, the job is returned to the cluster. This happens if the worker has withdrawn its
	// request, or if the leader ignores MaxJobs.
	popTimeout = 30 * time.Second
	// cancelTimeout is how long a cancelled job may take to stop.
	cancelTimeout = 30 * time.Second
)

// runner is the executor that forwards jobs to an OCluster worker.
type runner struct{ queue *queue }

var (
	_ executor.Dependent = runner{}
	_ executor.Framed    = runner{}
	_ executor.Partial   = runner{}
	_ executor.Paced     = runner{}
)

// Framed implements executor.Framed: the worker writes the log's first and last line.
func (r runner) Framed() {}

// Unready implements executor.Dependent.
func (r runner) Unready() string { return r.queue.unreadyReason() }

// MaxJobs implements executor.Paced.
func (r runner) MaxJobs() int { return r.queue.maxJobs() }

// Features implements executor.Partial.
func (r runner) Features() jobkind.Features { return supportedFeatures }

// Run implements executor.Executor.
func (r runner) Run(ctx context.Context, t executor.Task, out io.Writer) (*pb.Outcome, error) {
	describe, err := encodeJob(t)
	if err != nil {
		return executor.Failed("%v", err), nil
	}
	select {
	case p := <-r.queue.requests:
		r.queue.adjustCounts(-1, 1)
		defer r.queue.adjustCounts(0, -1)
		p.task <- describe
		defer p.job.Release()
		outcome, err := followJob(ctx, t, p.job, out)
		if lost := context.Cause(r.queue.conn.Context()); err != nil && lost != nil {
			return nil, fmt.Errorf("the connection to the OCluster worker has ended: %w", lost)
		}
		return outcome, err
	case <-time.After(popTimeout):
		return executor.Returned(fmt.Sprintf("the OCluster worker did not request a job within %v", popTimeout)), nil
	case <-ctx.Done():
		if outcome, err := executor.Ended(ctx); err == nil {
			return outcome, nil
		}
		return executor.Returned("the OCluster worker left before it took the job"), nil
	}
}

// followJob copies a job's log and returns its result.
func followJob(ctx context.Context, t executor.Task, job *vat.Ref, out io.Writer) (*pb.Outcome, error) {
	reading, stop := context.WithCancel(context.WithoutCancel(ctx))
	cancelled := make(chan struct{})
	unwatch := context.AfterFunc(ctx, func() {
		defer close(cancelled)
		defer stop()
		ending, done := context.WithTimeout(reading, max(executor.Grace(context.Cause(ctx), cancelTimeout), time.Second))
		defer done()
		// The response does not matter: either the log ends or the timeout expires.
		_ = job.Call(ending, schema.Job, schema.JobCancel, vat.Payload{}, nil)
		<-ending.Done()
	})
	defer func() {
		stop()
		if !unwatch() {
			<-cancelled
		}
	}()
	err := copyLog(reading, job, out)
	if ctx.Err() != nil {
		return executor.Ended(ctx)
	}
	if err != nil {
		return nil, err
	}
	var output string
	err = job.Call(ctx, schema.Job, schema.JobResult, vat.Payload{}, func(r *vat.Results) { output = r.Content.Struct().Pointer(0).Text() })
	e, failed := errors.AsType[*vat.Exception](err)
	switch {
	case ctx.Err() != nil:
		return executor.Ended(ctx)
	case failed && e.Kind != vat.Disconnected:
		return executor.Failed("%s", e.Reason), nil
	case err != nil:
		return nil, err
	}
	return t.WithOutput(executor.Succeeded("", nil), output), nil
}

func copyLog(ctx context.Context, job *vat.Ref, out io.Writer) error {
	for at := uint64(0); ; {
		var data []byte
		fromOffset := vat.Payload{Data: 1, Fill: func(b capnp.Builder) { b.SetUint64(0, at) }}
		err := job.Call(ctx, schema.Job, schema.JobLog, fromOffset, func(r *vat.Results) {
			s := r.Content.Struct()
			data = s.Pointer(0).Bytes()
			at = s.Uint64(0)
		})
		if err != nil {
			return fmt.Errorf("read the log of the OCluster worker: %w", err)
		}
		if len(data) == 0 {
			return nil
		}
		if _, err := out.Write(data); err != nil {
			return err
		}
	}
}
