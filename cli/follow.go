package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// cancelReason is kept in the job's history.
const cancelReason = "interrupted by the submitter"

// followJob shows a job until it finishes, and returns it with its outcome as an error. The first
// signal cancels the job; the second stops waiting for it.
func (e *env) followJob(ctx context.Context, cl *client.Client, id uint64, disconnect bool, interrupts *interrupts) (*pb.Job, error) {
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	ended := make(chan struct{})
	listened := make(chan struct{})
	cancelled := false
	go func() { // ends when the job has been followed to its end
		defer close(listened)
		cancelled = e.cancelOnSignal(ctx, cl, id, interrupts, ended, leave)
	}()
	shown := &progressPrinter{env: e, reported: map[string]bool{}}
	job, err := cl.Follow(ctx, &pb.WatchRequest{Id: id, CancelOnDisconnect: disconnect}, shown)
	e.endProgress()
	close(ended)
	<-listened
	switch {
	case errors.Is(err, errInterrupted) && cancelled:
		return nil, withExitCode(exitCancelled, fmt.Errorf("job %d is being cancelled; `weir job show %d` shows when it has finished", id, id))
	case errors.Is(err, errInterrupted):
		return nil, withExitCode(exitInterrupted, fmt.Errorf("the request to cancel job %d may not have arrived, so the job may still run: repeat it with `weir job cancel %d`", id, id))
	}
	if _, down := errors.AsType[*client.UnavailableError](err); down {
		e.printStatus("job %d %s", id, describeUnfollowedJob(id, disconnect))
		return nil, err
	}
	if why := client.Reason(err); why == reason.Expired || why == reason.NotFound {
		return nil, fmt.Errorf("follow job %d: %w", id, err)
	}
	if err != nil {
		return nil, fmt.Errorf("follow job %d (it %s): %w", id, describeUnfollowedJob(id, disconnect), err)
	}
	e.fillOutput(ctx, cl, job)
	shown.printOutcome(job)
	return job, outcomeError(job.Outcome)
}

// describeUnfollowedJob says what happens to a job that this command no longer follows.
func describeUnfollowedJob(id uint64, disconnect bool) string {
	if disconnect {
		return fmt.Sprintf("should be cancelled now; check with `weir job show %d`", id)
	}
	return fmt.Sprintf("keeps running; `weir logs -f %d` follows it again", id)
}

// cancelOnSignal cancels the job at the first signal and reports whether the cluster accepted the request.
func (e *env) cancelOnSignal(ctx context.Context, cl *client.Client, id uint64, interrupts *interrupts, ended <-chan struct{}, leave context.CancelCauseFunc) (cancelled bool) {
	if !interrupts.awaitNext(ended) {
		return false
	}
	e.printStatus("cancelling job %d (interrupt again to stop waiting for it)", id)
	ctx, stop := context.WithCancel(ctx)
	asked := make(chan struct{})
	go func() { // ends with the call, which stop ends
		defer close(asked)
		_, err := cl.Jobs().Cancel(ctx, &pb.CancelRequest{Id: id, Reason: cancelReason})
		cancelled = err == nil
		if !cancelled && ctx.Err() == nil {
			e.printStatus("cancel job %d: %s", id, errorMessage(err))
		}
	}()
	if interrupts.awaitNext(ended) {
		leave(errInterrupted)
	}
	stop()
	<-asked
	return cancelled
}

// progressPrinter prints a job's log to standard output and its status changes, each once, to
// standard error.
type progressPrinter struct {
	env      *env
	reported map[string]bool // lines printed since its last attempt
	attempt  uint32
	midLine  bool // the log ended in the middle of a line
}

// Event implements client.Follower.
func (p *progressPrinter) Event(ev *pb.JobEvent) error {
	j := ev.Job
	line := ""
	switch j.State {
	case pb.JobState_JOB_STATE_QUEUED, pb.JobState_JOB_STATE_BACKOFF:
		line = fmt.Sprintf("job %d is waiting", j.Id)
		if ev.Why != "" { // a new leader does not know yet
			why, _, _ := strings.Cut(ev.Why, "; attempt ") // reportEndedAttempts prints that part
			line += ": " + why
		}
	case pb.JobState_JOB_STATE_RUNNING:
		a := lastAttempt(j)
		line = fmt.Sprintf("job %d is running on %s", j.Id, a.GetWorker())
		if a.GetNumber() > 1 {
			line += fmt.Sprintf(" (attempt %d)", a.GetNumber())
		}
	}
	p.reportEndedAttempts(j)
	told := line
	if j.State == pb.JobState_JOB_STATE_BACKOFF && ev.Why != "" { // its text changes with the remaining time
		told = "back-off"
	}
	if line != "" && !p.reported[told] { // a reason may come and go, for example when the leader changes
		p.reported[told] = true
		p.printStatus("%s", line)
	}
	if isWaiting(j) && !p.midLine {
		p.env.showProgress("%s", describeWaiting(ev))
	} else {
		p.env.endProgress()
	}
	return nil
}

// reportEndedAttempts reports each attempt that ended without finishing the job, once.
func (p *progressPrinter) reportEndedAttempts(j *pb.Job) {
	for _, a := range j.Attempts {
		if a.Outcome == nil || a.Number <= p.attempt {
			continue
		}
		p.attempt = a.Number
		clear(p.reported)
		if j.State != pb.JobState_JOB_STATE_SETTLED {
			p.printStatus("attempt %d on %s ended: %s%s", a.Number, a.Worker, ui.Outcome(a.Outcome), ui.Why(a.Outcome))
		}
	}
}

// Log implements client.Follower.
func (p *progressPrinter) Log(d *pb.LogData) error {
	if len(d.Data) > 0 {
		p.env.endProgress()
	}
	if d.Note != "" {
		p.printStatus("%s", d.Note)
	}
	if len(d.Data) > 0 {
		p.midLine = d.Data[len(d.Data)-1] != '\n'
	}
	p.env.ci.recordLog(d)
	_, err := p.env.stdout.Write(d.Data)
	if d.IncompleteWhy != "" {
		p.printStatus("the log of attempt %d is incomplete: %s", d.Attempt, d.IncompleteWhy)
	}
	return err
}

func (p *progressPrinter) printStatus(format string, args ...any) {
	if p.midLine {
		p.midLine = false
		fmt.Fprintln(p.env.stderr)
	}
	p.env.printStatus(format, args...)
}

// describeResult says in a line how a job has ended.
func describeResult(j *pb.Job) string {
	text := fmt.Sprintf("job %d %s", j.Id, ui.Outcome(j.Outcome))
	if a := lastAttempt(j); a != nil {
		text += fmt.Sprintf(" on %s after %s", a.Worker, ui.Short(attemptDuration(a)))
		if n := len(j.Attempts); n > 1 {
			text += fmt.Sprintf(", attempt %d", a.Number)
		}
	}
	if j.GetOutcome().GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		text += ui.Why(j.Outcome)
	}
	return text
}

func (p *progressPrinter) printOutcome(j *pb.Job) {
	text := describeResult(j)
	if p.env.ci != nil {
		p.env.ci.cause = text
	}
	p.printStatus("%s", text)
	for _, out := range outputLines(j) {
		p.printStatus("output: %s", out)
	}
	if j.Artifacts != nil {
		p.printStatus("artifacts: %s", describeArtifacts(j))
	}
}
