package attach

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// This file has what only a step of a CI job needs.

// findWorkerOfSteps binds a later step to its worker, if no earlier step has ended and recorded that.
func (j *Job) findWorkerOfSteps(ctx context.Context, cl *client.Client) error {
	spec := j.Request.Spec
	if !jobkind.IsLaterStep(spec) || spec.KeptOn != "" || j.State.OpeningJob() == 0 {
		return nil
	}
	first, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: j.State.OpeningJob()})
	if err != nil {
		return fmt.Errorf("find the worker of job %d, an earlier step: %w", j.State.OpeningJob(), err)
	}
	spec.KeptOn = findWorker(first)
	return nil
}

// emptyInput stands for the piped input of a step with secrets. Runners give each step a pipe, so only a byte in it is refused.
type emptyInput struct {
	hasRead chan struct{} // closed when the input has ended, or has brought a byte
	err     error         // nil if it has ended
}

// watchEmptyInput begins to read an input. refusal is the error for a byte.
func watchEmptyInput(input io.Reader, refusal error) *emptyInput {
	in := &emptyInput{hasRead: make(chan struct{})}
	go func() { // Nobody waits for this goroutine: a read of the standard input cannot be interrupted.
		defer close(in.hasRead)
		if _, err := io.ReadFull(optionalInput{input}, make([]byte, 1)); err == nil {
			in.err = refusal
		} else if !errors.Is(err, io.EOF) {
			in.err = fmt.Errorf("read the command's input: %w", err)
		}
	}()
	return in
}

// checkSoFar returns an error if a byte has come already. in may be nil.
func (in *emptyInput) checkSoFar() error {
	if in == nil {
		return nil
	}
	select {
	case <-in.hasRead:
		return in.err
	default:
		return nil
	}
}

// endOfInput passes the end of an emptyInput on to the command. A byte stops the command instead.
type endOfInput struct {
	in *emptyInput
	a  *attachment
}

func (e endOfInput) Read([]byte) (int, error) {
	select {
	case <-e.in.hasRead:
	case <-e.a.ctx.Done():
		return 0, console.ErrClosed
	}
	if e.in.err == nil {
		return 0, io.EOF
	}
	e.a.requestStop(&stopRequest{why: "its client has input that it may not send", exit: e.in.err})
	return 0, console.ErrClosed
}
