package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"syscall"

	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
)

// Console is the local end of a remote process. Its functions may be nil.
type Console struct {
	// Stdin is read once the process starts; nil means no input. A Read of Stdin may still be
	// blocked after Attach has returned. If the context has ended, so may a Write to Stdout or
	// Stderr.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Resized        <-chan *pb.WindowSize // the new sizes of a terminal
	Hangup         <-chan struct{}       // closing it ends the process
	// Interrupt ends a guest process (see AttachGuest) as Hangup does, but with the signal that is
	// received from the channel: SIGINT, SIGQUIT or SIGTERM.
	Interrupt <-chan syscall.Signal
	// Closing Hurry ends the grace period of a process that is being stopped.
	Hurry <-chan struct{}

	// Starting is called just before the process starts, with the checkout's path as the process sees it.
	Starting func(checkout string)
	// Edits is called just before Starting, for a job that takes edits. The stream
	// carries pb.TreeEdit and pb.EditReceipt messages. Reads and writes fail once the process has
	// ended.
	Edits func(stream io.ReadWriter)
	// Notice is called with each message that weir's worker has for the user, in order with the
	// process's output.
	Notice func(line string)
	// Workspace is called with each report for a job with Workspace.rules, in order with the notices.
	Workspace func(*pb.WorkspaceReport)
	// Suspended is called when a process on a terminal has stopped, as after Ctrl-Z, and its output has been
	// written. The process goes on when Suspended returns.
	Suspended func()
	// Signalled is called when a process that is being stopped has received its signal.
	Signalled func()
	// Detached is called when the process has been out of reach for some seconds.
	Detached func()
	// Event is called with the job's state, and again after each change. Attach calls it;
	// AttachGuest does not.
	Event func(*pb.JobEvent)
}

// ErrOutputCut means that a process has ended, and that the end of its output has not arrived.
var ErrOutputCut = errors.New("the end of the command's output is missing")

// Attach lets the command of a job with JobSpec.streams start, connects it to a console, and
// returns the finished job. Attach survives the failure of a node, and network outages of up to two
// minutes. If the client stays away for longer, the job is cancelled. The command runs at most
// once: if its attempt ends without a result after the command has started, Attach cancels the job
// and returns an error. With ErrOutputCut, the job is returned too.
func (c *Client) Attach(ctx context.Context, submitted *pb.SubmitReply, local Console) (*pb.Job, error) {
	job, err := c.attachToCommand(ctx, submitted, local)
	if _, down := errors.AsType[*UnavailableError](err); job == nil && !down && ctx.Err() == nil {
		// Ignore errors: the job is also cancelled once its client has been away for too long.
		_, _ = c.RetryFor(DefaultRetryFor).Jobs().Cancel(ctx, &pb.CancelRequest{Id: submitted.Job, Reason: Message(err)})
	}
	return job, err
}

// CancelAttached cancels a job that this client is attached to. On a slow connection, the request
// queues behind the job's input and the reply behind its output. So the call waits up to five
// minutes as long as data keeps arriving. Otherwise it gives up within seconds.
func (c *Client) CancelAttached(ctx context.Context, req *pb.CancelRequest) error {
	if c.cancelBehindData(ctx, req) == nil {
		return nil
	}
	_, err := c.RetryFor(DefaultRetryFor).Jobs().Cancel(ctx, req)
	return err
}

func (c *Client) cancelBehindData(ctx context.Context, req *pb.CancelRequest) error {
	n, err := c.pool.readyNode(ctx)
	if err != nil {
		return err
	}
	return watchForStall(ctx, initialAnswerTimeout, n.traffic, func(ctx context.Context, _ func()) error {
		_, err := pb.NewJobServiceClient(n.conn).Cancel(c.pool.outgoingContext(ctx), req)
		if err != nil && ctx.Err() != nil {
			c.pool.deprioritizeNode(n)
		}
		return err
	})
}

// attachToCommand does the work of Attach. It watches the job, and connects the console to the process of each
// lease in turn. It goes on to another lease only if the command has not started under this one.
func (c *Client) attachToCommand(ctx context.Context, submitted *pb.SubmitReply, local Console) (*pb.Job, error) {
	ctx, fail := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer fail(nil)
	states := make(chan *pb.Job)
	watcher.Go(func() {
		if err := c.watchAttachedJob(ctx, submitted.Job, local.Event, states); err != nil {
			fail(err)
		}
	})
	awaitState := func(isWanted func(*pb.Job) bool) *pb.Job {
		for {
			select {
			case job := <-states:
				if isWanted(job) {
					return job
				}
			case <-ctx.Done():
				return nil
			}
		}
	}
	for lease := submitted.Lease; ; {
		var p *remoteProcess
		if lease != 0 {
			p = c.connectProcess(ctx, &pb.AttachRequest{Job: submitted.Job, Lease: lease}, local, fail)
		}
		job := awaitState(func(j *pb.Job) bool { return runningLease(j) != lease || isSettled(j) })
		if p != nil {
			p.disconnect(ctx)
		}
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case p != nil && p.hasStarted:
			return resultOfStarted(job, lease, p.end)
		case isSettled(job) && job.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED:
			return nil, fmt.Errorf("job %d has run without this client", job.Id)
		case isSettled(job):
			return job, nil
		}
		lease = runningLease(job)
	}
}

// watchAttachedJob sends a job's states to a channel, until it has finished.
func (c *Client) watchAttachedJob(ctx context.Context, id uint64, show func(*pb.JobEvent), states chan<- *pb.Job) error {
	req := &pb.WatchRequest{Id: id, CancelOnDisconnect: true, AwayMs: uint32(console.AwayLimit.Milliseconds())}
	return c.RetryFor(max(c.retryFor, console.AwayLimit)).Watch(ctx, req, func(e *pb.JobEvent) error {
		if show != nil {
			show(e)
		}
		select {
		case states <- e.Job:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
}

// resultOfStarted returns the result of a job whose command has started under a lease that is now over.
func resultOfStarted(job *pb.Job, lease uint64, end *pb.ConsoleEnd) (*pb.Job, error) {
	at := slices.IndexFunc(job.Attempts, func(a *pb.Attempt) bool { return a.Lease == lease })
	switch {
	case at < 0:
		return nil, fmt.Errorf("the cluster has forgotten the run of job %d; weir does not repeat a command that has started", job.Id)
	case !isSettled(job) || at != len(job.Attempts)-1:
		a := job.Attempts[at]
		return nil, fmt.Errorf("job %d has ended on worker %s without a result (%s); "+
			"weir does not repeat a command that has started", job.Id, a.Worker, a.Outcome.GetMessage())
	case end == nil || end.Cut:
		return job, ErrOutputCut
	}
	return job, nil
}

func isSettled(j *pb.Job) bool { return j.State == pb.JobState_JOB_STATE_SETTLED }

// runningLease returns the lease of the job's current attempt, or 0 if the job is not running.
func runningLease(j *pb.Job) uint64 {
	if j.GetState() != pb.JobState_JOB_STATE_RUNNING || len(j.Attempts) == 0 {
		return 0
	}
	return j.Attempts[len(j.Attempts)-1].Lease
}

// AttachGuest starts a second process in a running job, connects it to a console, and returns its
// outcome. It survives the same failures as Attach. With ErrOutputCut, the outcome is returned too.
func (c *Client) AttachGuest(ctx context.Context, job *pb.Job, guest *pb.GuestProcess, local Console) (*pb.Outcome, error) {
	lease := runningLease(job)
	if lease == 0 {
		return nil, fmt.Errorf("job %d is not running", job.Id)
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	p := c.connectProcess(ctx, &pb.AttachRequest{Job: job.Id, Lease: lease, Guest: guest}, local, fail)
	select {
	case <-p.disconnected:
	case <-ctx.Done():
	}
	p.disconnect(ctx)
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case p.end == nil:
		return nil, fmt.Errorf("job %d has ended, and the process with it", job.Id)
	case p.end.Cut:
		return p.end.Outcome, ErrOutputCut
	}
	return p.end.Outcome, nil
}
