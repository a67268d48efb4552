package attach

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/weirbuild/weir/cli/internal/attach/tty"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/proto/console"
)

const (
	// stopTimeout is how long weir waits, after an interrupt, for a pending submit to be answered,
	// so that it can cancel the job.
	stopTimeout = 5 * time.Second
	// urgentStopTimeout is how long weir waits for the remote process to end when nobody can see
	// its output any more. After the escape sequence ~. it also limits the request to the cluster.
	urgentStopTimeout = time.Second
	// stopNoticeDelay is how long the remote process may take to stop before weir prints that it is
	// waiting.
	stopNoticeDelay = time.Second
)

// stopRequest is a reason to end a remote process early.
type stopRequest struct {
	why      string         // the reason, as recorded in the job's history
	signal   syscall.Signal // the first signal that the process gets; 0 for the default
	exit     error          // the error that weir exits with
	isUrgent bool           // do not wait for the process's remaining output
	isEscape bool           // the user typed ~. and does not expect the cluster to answer
	problem  error          // set if stopping failed, so the process may still be running
}

func stopForSignal(s os.Signal) *stopRequest {
	number, _ := s.(syscall.Signal)
	if number == syscall.SIGHUP {
		return &stopRequest{why: "its client's terminal was closed", signal: number, exit: cmdenv.QuietExit(128 + int(number)), isUrgent: true}
	}
	exit := cmdenv.QuietExit(128 + int(number))
	if number == syscall.SIGINT {
		exit.Interrupts = cmdenv.InterruptSelf
	}
	return &stopRequest{why: jobview.CancelReason, signal: number, exit: exit}
}

func stopForOutput(err error) *stopRequest {
	const windowsBrokenPipe, windowsNoData = syscall.Errno(109), syscall.Errno(232)
	r := &stopRequest{why: "its client's output was closed", exit: fmt.Errorf("write the command's output: %w", err), isUrgent: true}
	isClosedOnWindows := runtime.GOOS == "windows" && (errors.Is(err, windowsBrokenPipe) || errors.Is(err, windowsNoData))
	if errors.Is(err, syscall.EPIPE) || isClosedOnWindows {
		r.exit = cmdenv.QuietExit(128 + int(syscall.SIGPIPE))
	}
	return r
}

// stopProcess asks the cluster to end the remote process. It must time out by itself if the cluster
// does not answer.
type stopProcess func(ctx context.Context, request *stopRequest) error

// describeCancellation returns the reason for cancelling the job. Unless the signal is the default,
// it encodes the signal in the reason for the worker.
func (r *stopRequest) describeCancellation() string {
	if r.signal == 0 || r.signal == syscall.SIGTERM {
		return r.why
	}
	return console.AddSignalToReason(r.why, r.signal)
}

// notifyStopSignals sends the signals that stop a remote process to a channel.
func notifyStopSignals(to chan<- os.Signal) {
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		// Leave ignored signals ignored, as nohup expects.
		if !signal.Ignored(s) {
			signal.Notify(to, s)
		}
	}
}

// beginAttachment starts handling signals for a remote process, until the caller calls
// endAttachment. The returned context ends when weir stops waiting for the process. stop is called
// at most once.
func beginAttachment(ctx context.Context, e *cmdenv.Env, stop stopProcess) (context.Context, *attachment) {
	a := &attachment{env: e, terminal: tty.New(e.Stdin, e.Stdout), stops: make(chan *stopRequest, 1),
		seenSignals: make(chan os.Signal, 1), signalled: make(chan struct{}), hurry: make(chan struct{})}
	a.ctx, a.leave = context.WithCancelCause(ctx)
	signals := make(chan os.Signal, 2)
	brokenPipes := make(chan os.Signal, 1)
	notifyStopSignals(signals)
	notifyStopSignals(a.seenSignals)
	// Catch SIGPIPE, so that a write to a closed pipe returns an error instead of killing weir.
	signal.Notify(brokenPipes, syscall.SIGPIPE)
	a.helpers.Go(func() {
		defer signal.Stop(signals)
		defer signal.Stop(a.seenSignals)
		defer signal.Stop(brokenPipes)
		select {
		case s := <-signals:
			a.stopped = stopForSignal(s)
		case a.stopped = <-a.stops:
		case <-a.ctx.Done():
			return
		}
		a.stopAndWait(stop, &cmdenv.Interrupts{Signals: signals, Last: time.Now()})
	})
	return a.ctx, a
}

// requestStop asks for the remote process to be stopped. It never blocks, and only the first
// request counts.
func (a *attachment) requestStop(r *stopRequest) {
	select {
	case a.stops <- r:
	default:
	}
}

// stopAndWait asks the remote process to stop, and waits for it to end. It gives up early after a
// second signal, or if the cluster does not answer.
func (a *attachment) stopAndWait(stop stopProcess, again *cmdenv.Interrupts) {
	a.helpers.Go(func() {
		if again.AwaitNext(a.ctx.Done()) {
			close(a.hurry)
			a.leaveSoon()
		}
	})
	if !a.stopped.isUrgent && tty.File(a.env.Stderr) != nil {
		a.helpers.Go(a.explainWait)
	}
	urgentOver := time.After(urgentStopTimeout)
	// The user is gone, so a process with a terminal gets SIGHUP, however weir noticed it.
	if a.stopped.isUrgent && a.hasTerminal.Load() {
		a.stopped.signal = syscall.SIGHUP
	}
	asking := a.ctx
	if a.stopped.isEscape {
		limited, cancel := context.WithTimeout(a.ctx, urgentStopTimeout)
		defer cancel()
		asking = limited
	}
	a.stopped.problem = stop(asking, a.stopped)
	if a.stopped.problem != nil || a.stopped.isUrgent {
		if a.stopped.problem == nil {
			select {
			case <-urgentOver:
			case <-a.ctx.Done():
			}
		}
		a.leave(cmdenv.ErrInterrupted)
	}
	<-a.ctx.Done()
}

// explainWait tells the user that weir is waiting for the remote process, unless the process ends
// within stopNoticeDelay.
func (a *attachment) explainWait() {
	select {
	case <-time.After(stopNoticeDelay):
		a.printLine("waiting for the command to end (interrupt again to stop it now)")
	case <-a.ctx.Done():
	}
}

// leaveSoon gives the remote process urgentStopTimeout to end, and then stops waiting for it.
func (a *attachment) leaveSoon() {
	select {
	case <-time.After(urgentStopTimeout):
	case <-a.ctx.Done():
	}
	a.leave(cmdenv.ErrInterrupted)
}
