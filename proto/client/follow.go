package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// Follow watches the job in one goroutine, and reads the attempts' logs, one after another, in another. Only
// followState.run calls the Follower.
//
// While an attempt runs, its log may be silent for any time. Once it has ended, the reader gives up after a
// grace period without data, and tells the Follower that the log is incomplete. If a lost worker then returns
// with the attempt's result, a late result, the reader resumes that log where it stopped.

// logCompletionTimeout is how long Follow waits for the rest of the log after an attempt has ended,
// not counting cluster outages. The cluster usually reports sooner what happened to the log.
const logCompletionTimeout = 15 * time.Second

// lateLogTimeout is how long Follow waits for the rest of the log after a late result.
const lateLogTimeout = 5 * time.Second

// errSilent means that the rest of a log has not arrived.
var errSilent = errors.New("the rest of the log did not arrive")

// Follower receives the events and the log of a job. Its methods are called one at a time.
type Follower interface {
	// Event is called with the job after each change. A slow follower misses some changes.
	Event(*pb.JobEvent) error
	// Log is called with the log of each attempt, from its first byte. If a log stays incomplete,
	// a call says why. The rest still follows if a lost worker returns with the attempt's result.
	Log(*pb.LogData) error
}

// Follow follows a job and its log to the end, and returns the finished job. If an attempt's worker
// is lost, the Follower gets as much of that attempt's log as the cluster has. Follow waits through
// an outage for as long as the client retries, even after the job has ended.
func (c *Client) Follow(ctx context.Context, req *pb.WatchRequest, to Follower) (*pb.Job, error) {
	return c.followJob(ctx, req, to, logGracePeriod)
}

func (c *Client) followJob(ctx context.Context, req *pb.WatchRequest, to Follower, grace func(*pb.Attempt) time.Duration) (*pb.Job, error) {
	f := &followState{client: c, id: req.Id, to: to, grace: grace, events: make(chan *pb.JobEvent, 1), data: make(chan *pb.LogData)}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		defer close(f.events)
		return c.Watch(ctx, req, func(e *pb.JobEvent) error { f.storeLatestEvent(e); return nil })
	})
	group.Go(func() error { return f.run(ctx) })
	if err := group.Wait(); err != nil {
		return nil, err
	}
	return f.job, nil
}

// followState holds the state of one call of Follow.
type followState struct {
	client *Client
	id     uint64
	to     Follower
	grace  func(*pb.Attempt) time.Duration
	events chan *pb.JobEvent // the latest event that run has not taken; nil once the watch has ended
	data   chan *pb.LogData

	job     *pb.Job
	attempt uint32 // the attempt whose log is being read, or was read last
	offset  int64  // how much of that log the follower has got
	// awaitsLateResult means that this log has ended incomplete, before its worker had reported a result.
	awaitsLateResult bool
}

// storeLatestEvent replaces the pending event with e. It never blocks, because the watch must
// reconnect to a new leader even if the Follower is slow. Otherwise the cluster would assume that
// the client has left.
func (f *followState) storeLatestEvent(e *pb.JobEvent) {
	select {
	case <-f.events:
	default:
	}
	f.events <- e
}

// run calls the follower with events and log data in turn, one attempt's log at a time.
func (f *followState) run(ctx context.Context) error {
	reader := newReader(f)
	defer func() { reader.stop() }()
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case e, ok := <-f.events:
			if !ok {
				f.events = nil
				if f.job == nil { // the watch failed, and the group returns its error
					return nil
				}
				break
			}
			f.job = e.Job
			if err := f.to.Event(e); err != nil {
				return err
			}
		case d := <-f.data:
			news := d.Note == "" // a notice that the log is paused does not count as progress
			if news {
				reader.silence.pauseTimer()
			}
			if err := f.deliverLog(d); err != nil {
				return err
			}
			if news {
				reader.silence.restartTimer()
			}
		case err := <-reader.done:
			if why := f.explainMissingLog(err, reader); why != "" {
				err = f.deliverLog(&pb.LogData{Attempt: f.attempt, IncompleteWhy: why})
			}
			if err != nil {
				return err
			}
			reader.stop()
			reader = newReader(f)
		}
		reader.advanceAttempt(ctx)
		if f.events == nil && reader.isIdle() {
			return nil
		}
	}
}

func (f *followState) deliverLog(d *pb.LogData) error {
	f.offset += int64(len(d.Data))
	if d.IncompleteWhy != "" {
		f.awaitsLateResult = !hasOwnResult(attemptOf(f.job, f.attempt)) && d.IncompleteWhy != errReplaced.Error() && d.IncompleteWhy != shrunk
	}
	return f.to.Log(d)
}

// hasOwnResult reports whether an attempt's worker has said how its command ended.
func hasOwnResult(a *pb.Attempt) bool {
	outcome := a.GetOutcome()
	return outcome.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED || outcome.GetCommand() != pb.CommandState_COMMAND_STATE_UNSPECIFIED
}

// explainMissingLog returns a message on why the rest of a log is missing, or "" if err has another
// cause. With a message, following continues despite err, because the job's outcome matters more.
func (f *followState) explainMissingLog(err error, r *logReader) string {
	_, down := errors.AsType[*UnavailableError](err)
	switch quiet := r.silence.totalDuration(); {
	case errors.Is(err, errSilent), down && r.grace > 0 && quiet >= r.grace:
		return fmt.Sprintf("%sno more of it arrived for %v; `weir logs %d` may have the rest later",
			describeLostWorker(attemptOf(f.job, f.attempt)), quiet.Round(time.Second), f.id)
	case err != nil && (Reason(err) == reason.Expired || status.Code(err) == codes.NotFound):
		return Brief(err)
	}
	return ""
}

// describeLostWorker returns the beginning of a sentence, or "" unless the cluster has lost the attempt's worker.
func describeLostWorker(a *pb.Attempt) string {
	if a.GetOutcome().GetKind() != pb.OutcomeKind_OUTCOME_WORKER_LOST {
		return ""
	}
	return "its worker " + a.Worker + " was lost, and "
}

// logReader reads one attempt's log in its own goroutine.
type logReader struct {
	f        *followState
	done     chan error // gets the read's result; nil while the reader is idle
	cancel   context.CancelCauseFunc
	ctx      context.Context // cancelled by the cancel field
	grace    time.Duration   // how long to wait for data once the attempt has ended; 0 until then
	silence  silence
	limiting sync.WaitGroup // tracks the limitSilence goroutine
}

func newReader(f *followState) *logReader { return &logReader{f: f, cancel: func(error) {}} }

func (r *logReader) isIdle() bool { return r.done == nil }

// advanceAttempt starts reading the next attempt's log if the reader is idle. Otherwise, once the
// current attempt has ended, it starts the timeout for the rest of that attempt's log.
func (r *logReader) advanceAttempt(ctx context.Context) {
	if r.f.job == nil {
		return
	}
	if r.isIdle() {
		switch next := r.f.nextUnreadAttempt(); {
		case next != nil:
			r.startAttempt(ctx, next.Number, 0)
		case r.f.awaitsLateResult && hasOwnResult(attemptOf(r.f.job, r.f.attempt)):
			// The worker is back. The rest of the log has the error of a late failure.
			r.startAttempt(ctx, r.f.attempt, r.f.offset)
			r.startGrace(lateLogTimeout)
		}
		return
	}
	if a := attemptOf(r.f.job, r.f.attempt); a.GetOutcome() != nil && r.grace == 0 {
		r.startGrace(r.f.grace(a))
	}
}

func (r *logReader) startGrace(grace time.Duration) {
	r.grace = grace
	r.silence.restartTimer()
	r.limiting.Go(r.limitSilence)
}

// limitSilence stops reading when a working cluster has sent nothing for the grace period. An outage
// extends that period by as long as the client retries.
func (r *logReader) limitSilence() {
	for wait := r.grace; ; wait = max(r.grace-r.silence.totalDuration(), outageCheckInterval) {
		select {
		case <-r.ctx.Done():
			return
		case <-time.After(wait):
		}
		if r.silence.totalDuration() < r.grace {
			continue
		}
		if !r.clusterAnswers() {
			r.silence.noteOutage()
		}
		if r.silence.servedDuration() >= r.grace || r.silence.totalDuration()-r.grace >= r.f.client.retryFor {
			r.cancel(errSilent)
			return
		}
	}
}

// clusterAnswers reports whether the cluster has a leader. An open log stream does not prove that,
// because streams stay open for a while after the leader is lost.
func (r *logReader) clusterAnswers() bool {
	ctx, cancel := context.WithTimeout(r.ctx, initialAnswerTimeout)
	defer cancel()
	_, err := r.f.client.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: r.f.id})
	_, down := errors.AsType[*UnavailableError](err)
	return ctx.Err() == nil && !down
}

func (r *logReader) startAttempt(ctx context.Context, attempt uint32, offset int64) {
	r.f.attempt = attempt
	r.f.offset = offset
	r.f.awaitsLateResult = false
	ctx, r.cancel = context.WithCancelCause(ctx)
	r.ctx = ctx
	done := make(chan error, 1)
	r.done = done
	go func() { // The goroutine ends when ctx is cancelled, and logReader.stop waits for it.
		request := &pb.ReadLogRequest{Job: r.f.id, Attempt: attempt, Follow: true}
		err := r.f.client.tailLog(ctx, request, cursor{attempt: attempt, offset: offset, silence: &r.silence},
			func(d *pb.LogData) error { return sendOrCancel(ctx, r.f.data, d) })
		switch {
		case err != nil && errors.Is(context.Cause(ctx), errSilent):
			err = errSilent
		case errors.Is(err, context.Canceled):
			err = nil
		}
		done <- err
		close(done)
	}()
}

func (r *logReader) stop() {
	r.cancel(nil)
	r.limiting.Wait()
	if r.done != nil {
		for range r.done {
		}
	}
}

// nextUnreadAttempt returns the first attempt whose log has not been read.
func (f *followState) nextUnreadAttempt() *pb.Attempt {
	for _, a := range f.job.Attempts {
		if a.Number > f.attempt {
			return a
		}
	}
	return nil
}

func attemptOf(j *pb.Job, number uint32) *pb.Attempt {
	for _, a := range j.Attempts {
		if a.Number == number {
			return a
		}
	}
	return nil
}

// logGracePeriod returns how long to wait for the rest of an ended attempt's log.
func logGracePeriod(a *pb.Attempt) time.Duration {
	switch a.Outcome.Kind {
	case pb.OutcomeKind_OUTCOME_WORKER_LOST, pb.OutcomeKind_OUTCOME_WORKER_REVOKED, pb.OutcomeKind_OUTCOME_EVICTED:
		return 2 * time.Second
	}
	return logCompletionTimeout
}

func sendOrCancel[T any](ctx context.Context, to chan<- T, v T) error {
	select {
	case to <- v:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
