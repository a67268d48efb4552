package jobview

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/proto/repeat"
)

// CancelReason is the reason in the history of a job that its submitter has cancelled with a signal.
const CancelReason = "interrupted by the submitter"

// Follow shows a job until it finishes, and returns it with its outcome as an error. The first
// signal cancels the job; the second stops waiting for it. brief may be nil.
// If disconnect is true, the cluster cancels the job when this command loses its connection. A Brief hides
// routine lines as long as all goes well.
func Follow(
	ctx context.Context, e *cmdenv.Env, cl *client.Client, id uint64, disconnect bool, interrupts *cmdenv.Interrupts, brief *Brief,
) (*pb.Job, error) {
	ctx, leave := context.WithCancelCause(ctx)
	defer leave(nil)
	ended := make(chan struct{})
	listened := make(chan struct{})
	cancelled := false
	go func() { // this goroutine returns once ended is closed
		defer close(listened)
		cancelled = cancelOnSignal(ctx, e, cl, id, interrupts, ended, leave)
	}()
	shown := &ProgressPrinter{Env: e, Reported: map[string]bool{}, brief: brief}
	job, err := cl.Follow(ctx, &pb.WatchRequest{Id: id, CancelOnDisconnect: disconnect}, shown)
	e.EndProgress()
	e.CI.EndWaiting()
	close(ended)
	<-listened
	if err != nil {
		shown.endBrief()
	}
	switch {
	case errors.Is(err, cmdenv.ErrInterrupted) && cancelled:
		return nil, cmdenv.WithExitCode(cmdenv.ExitCancelled, fmt.Errorf("job %d is being cancelled; "+
			"`weir job show %d` shows when it has finished", id, id))
	case errors.Is(err, cmdenv.ErrInterrupted):
		return nil, cmdenv.WithExitCode(cmdenv.ExitInterrupted,
			fmt.Errorf("the request to cancel job %d may not have arrived, so the job may still run: "+
				"repeat it with `weir job cancel %d`", id, id))
	}
	if _, down := errors.AsType[*client.UnavailableError](err); down {
		e.PrintStatus("job %d %s", id, describeUnfollowedJob(id, disconnect))
		return nil, err
	}
	if why := client.Reason(err); why == reason.Expired || why == reason.NotFound {
		return nil, fmt.Errorf("follow job %d: %w", id, err)
	}
	if err != nil {
		return nil, fmt.Errorf("follow job %d (it %s): %w", id, describeUnfollowedJob(id, disconnect), err)
	}
	FillOutput(ctx, e, cl, job)
	shown.printOutcome(job)
	return job, cmdenv.OutcomeError(job.Outcome)
}

// describeUnfollowedJob says what happens to a job that this command no longer follows.
func describeUnfollowedJob(id uint64, disconnect bool) string {
	if disconnect {
		return fmt.Sprintf("should be cancelled now; check with `weir job show %d`", id)
	}
	return fmt.Sprintf("keeps running; `weir logs -f %d` follows it again", id)
}

// cancelOnSignal cancels the job at the first signal and reports whether the cluster accepted the request.
func cancelOnSignal(
	ctx context.Context, e *cmdenv.Env, cl *client.Client, id uint64, interrupts *cmdenv.Interrupts,
	ended <-chan struct{}, leave context.CancelCauseFunc,
) (cancelled bool) {
	if !interrupts.AwaitNext(ended) {
		return false
	}
	e.PrintStatus("cancelling job %d (interrupt again to stop waiting for it)", id)
	ctx, stop := context.WithCancel(ctx)
	asked := make(chan struct{})
	go func() { // this goroutine ends with the Cancel call, which stop aborts
		defer close(asked)
		_, err := cl.Jobs().Cancel(ctx, &pb.CancelRequest{Id: id, Reason: CancelReason})
		cancelled = err == nil
		if !cancelled && ctx.Err() == nil {
			e.PrintStatus("cancel job %d: %s", id, cmdenv.ErrorMessage(err))
		}
	}()
	if interrupts.AwaitNext(ended) {
		leave(cmdenv.ErrInterrupted)
	}
	stop()
	<-asked
	return cancelled
}

// ProgressPrinter prints a job's log to standard output and its status changes, each once, to
// standard error.
type ProgressPrinter struct {
	Env      *cmdenv.Env
	Reported map[string]bool // status lines printed since the job's last attempt ended
	Attempt  uint32          // the number of the last attempt that is known to have ended
	midLine  bool            // the log ended in the middle of a line
	brief    *Brief          // nil: all is shown
}

// Event implements client.Follower. It prints why the job waits or where it runs, each line only once, and
// shows a progress line while the job waits.
func (p *ProgressPrinter) Event(ev *pb.JobEvent) error {
	j := ev.Job
	line := ""
	switch j.State {
	case pb.JobState_JOB_STATE_QUEUED, pb.JobState_JOB_STATE_BACKOFF:
		why, _, _ := strings.Cut(ev.Why, "; attempt ") // reportEndedAttempts prints that part
		if why != "" {                                 // the reason is empty while a new leader does not know it yet
			why = ": " + why
		}
		line = fmt.Sprintf("job %d is waiting%s", j.Id, why)
		p.Env.CI.ReportWaiting(DescribeWaiting(ev) + why)
	case pb.JobState_JOB_STATE_RUNNING:
		p.Env.CI.EndWaiting()
		a := LastAttempt(j)
		line = fmt.Sprintf("job %d is running on %s", j.Id, a.GetWorker())
		if a.GetNumber() > 1 {
			line += fmt.Sprintf(" (attempt %d)", a.GetNumber())
		}
	}
	p.reportEndedAttempts(j)
	told := line // the line's key in p.Reported
	if j.State == pb.JobState_JOB_STATE_BACKOFF && ev.Why != "" {
		// use a fixed key, since the text changes with the remaining time
		told = ui.StateOrWait(j)
	}
	progress := DescribeWaiting(ev)
	if p.brief != nil && line != "" {
		if ev.Why != "" {
			progress += ": " + ev.Why
		}
		if IsWaiting(j) && ev.Why == "" {
			line = ""
		} else {
			line = p.brief.introduceJob(line)
		}
	}
	if line != "" && !p.Reported[told] {
		// print each line once: a reason may come and go, for example when the leader changes
		p.Reported[told] = true
		p.printStatus("%s", line)
	}
	if IsWaiting(j) && !p.midLine {
		p.Env.ShowProgress("%s", progress)
	} else {
		p.Env.EndProgress()
	}
	return nil
}

// reportEndedAttempts reports each attempt that ended without finishing the job, once.
func (p *ProgressPrinter) reportEndedAttempts(j *pb.Job) {
	for _, a := range j.Attempts {
		if a.Outcome == nil || a.Number <= p.Attempt {
			continue
		}
		p.Attempt = a.Number
		clear(p.Reported)
		if j.State != pb.JobState_JOB_STATE_SETTLED {
			p.endBrief()
			p.printStatus("attempt %d on %s ended: %s%s", a.Number, a.Worker, ui.Outcome(a.Outcome), ui.Why(a.Outcome))
		}
	}
}

// Log implements client.Follower.
func (p *ProgressPrinter) Log(d *pb.LogData) error {
	if len(d.Data) > 0 {
		p.Env.EndProgress()
	}
	if d.Note != "" {
		p.printStatus("%s", d.Note)
	}
	p.Env.CI.RecordLog(d)
	shown := d.Data
	slowStep := ""
	if p.brief != nil {
		shown, slowStep = p.brief.filterLog(d.Data)
	}
	err := p.writeLog(shown)
	if slowStep != "" {
		p.Env.ShowProgress("%s", slowStep)
	}
	if d.IncompleteWhy != "" {
		p.printStatus("the log of attempt %d is incomplete: %s", d.Attempt, d.IncompleteWhy)
	}
	return err
}

func (p *ProgressPrinter) writeLog(data []byte) error {
	if len(data) > 0 {
		p.midLine = data[len(data)-1] != '\n'
	}
	_, err := p.Env.Stdout.Write(data)
	return err
}

// endBrief shows the lines that were held back, and from now on everything. It is called when something has gone wrong.
func (p *ProgressPrinter) endBrief() {
	if p.brief != nil {
		p.Env.EndProgress()
		_ = p.writeLog(p.brief.releaseHeld()) // these are routine lines, on a terminal
		p.brief = nil
	}
}

func (p *ProgressPrinter) printStatus(format string, args ...any) {
	if p.midLine {
		p.midLine = false
		fmt.Fprintln(p.Env.Stderr)
	}
	p.Env.PrintStatus(format, args...)
}

// DescribeResult says in a line how a job has ended.
func DescribeResult(j *pb.Job) string {
	text := fmt.Sprintf("job %d %s", j.Id, ui.Outcome(j.Outcome))
	if a := LastAttempt(j); a != nil {
		text += fmt.Sprintf(" on %s after %s", a.Worker, ui.Short(attemptDuration(a)))
		if n := len(j.Attempts); n > 1 {
			text += fmt.Sprintf(", attempt %d", a.Number)
		}
	}
	if j.GetOutcome().GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		return text + ui.Why(j.Outcome)
	}
	if earlier := repeat.DescribeEarlierFailure(j.Attempts); earlier != "" {
		text += "; " + earlier
	}
	return text
}

func (p *ProgressPrinter) printOutcome(j *pb.Job) {
	text := DescribeResult(j)
	if p.Env.CI != nil {
		p.Env.CI.Cause = text
	}
	if p.brief != nil && !p.brief.isIntroduced {
		text = p.brief.introduceJob(text)
	}
	if j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		p.endBrief()
	}
	p.printStatus("%s", text)
	for _, out := range OutputLines(j) {
		p.printStatus("output: %s", out)
	}
	if j.Artifacts != nil && p.brief == nil { // after a brief run, the download reports them
		p.printStatus("artifacts: %s", DescribeArtifacts(j))
	}
}
