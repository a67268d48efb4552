package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// Watch calls the function each with the job's current state, and again after every change, until
// the job has finished. It continues if a node fails or the leader changes.
func (c *Client) Watch(ctx context.Context, req *pb.WatchRequest, each func(*pb.JobEvent) error) error {
	req = proto.CloneOf(req)
	req.SpecOnce = true
	var spec *pb.JobSpec
	settled := false
	for !settled {
		err := c.streamWithRetries(ctx, pb.JobService_Watch_FullMethodName, true, func(ctx context.Context, alive func()) error {
			ctx, leave := context.WithCancel(ctx)
			defer leave()
			s, err := c.Jobs().Watch(ctx, req)
			if err != nil {
				return err
			}
			for {
				e, err := s.Recv()
				if errors.Is(err, io.EOF) {
					return nil
				}
				if err != nil {
					return err
				}
				alive()
				c.noteRecovery() // only a leader sends job events
				spec = restoreSpec(e, spec)
				settled = e.Job.GetState() == pb.JobState_JOB_STATE_SETTLED
				if err := each(e); err != nil {
					return &callerError{err}
				}
				if settled { // nothing follows, so it does not matter if the stream breaks now
					return nil
				}
			}
		})
		if err != nil {
			return fmt.Errorf("watch job %d: %w", req.Id, stripNothingChanged(err))
		}
	}
	return nil
}

// restoreSpec puts the previous event's spec into an event that has left it out, and returns the spec
// for the next event. Each event gets its own copy, because the caller may change it.
func restoreSpec(e *pb.JobEvent, previous *pb.JobSpec) *pb.JobSpec {
	if !e.SameSpec || e.Job == nil {
		return proto.CloneOf(e.Job.GetSpec())
	}
	e.Job.Spec = proto.CloneOf(previous)
	e.SameSpec = false
	return previous
}

// callerError is an error from the caller's own function. It is never retried.
type callerError struct{ err error }

func (e *callerError) Error() string { return e.err.Error() }
func (e *callerError) Unwrap() error { return e.err }

// servedThreshold is how long a stream must stay open to count as working even if it delivered
// nothing, since there may be nothing to send. A node that cannot serve the stream says so earlier.
const servedThreshold = 7 * time.Second

// streamWithRetries reopens a stream until it ends without an error, fails permanently, or makes no
// progress for the client's retry period. prompt means that data arrives immediately if the node
// can serve the stream.
func (c *Client) streamWithRetries(
	ctx context.Context,
	method string,
	prompt bool,
	serveStream func(ctx context.Context, alive func()) error,
) error {
	t := c.newRetryState(ctx)
	defer func() { t.stop() }()
	defer c.watchOutage(ctx)()
	for {
		began := time.Now()
		progress, err := t.runStream(ctx, prompt, serveStream)
		own, isOwn := errors.AsType[*callerError](err)
		_, isDown := errors.AsType[*UnavailableError](err)
		switch {
		case err == nil:
			return nil
		case isOwn:
			return own.err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case isDown, !isRetryable(repeatable[method], err):
			return err
		}
		c.notices.outage.suspectNoLeader(leaderChangeTimeout)
		if progress || (!prompt && time.Since(began) > servedThreshold) {
			t.stop()
			t = c.tryFor(ctx, c.retryFor-c.notices.outage.suspectedDuration())
		}
		if !t.pauseForRetry(err) {
			return c.explainUnavailable(ctx, err)
		}
	}
}

// runStream runs one stream until it ends.
func (t *retryState) runStream(
	ctx context.Context,
	prompt bool,
	serveStream func(ctx context.Context, alive func()) error,
) (progress bool, err error) {
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	begun := func() bool { return true }
	if prompt {
		begun = context.AfterFunc(t.ctx, func() { leave(errLate) })
	}
	err = serveStream(ctx, func() { begun(); progress = true })
	begun()
	if err != nil && !progress && context.Cause(ctx) == errLate {
		err = cmp.Or(t.last, status.Error(codes.DeadlineExceeded, errLate.Error()))
	}
	return progress, err
}
