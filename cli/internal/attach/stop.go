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

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobview"
	"github.com/weirbuild/weir/cli/internal/tty"
	"github.com/weirbuild/weir/proto/console"
)

const (
	// stopTimeout is how long the cluster has to accept a job that is to be stopped.
	stopTimeout = 5 * time.Second
	// urgentStopTimeout is how long weir waits for the process once nobody sees its output any more. After ~. it is
	// all the time that the cluster gets.
	urgentStopTimeout = time.Second
	// stopNoticeDelay is how long a process may take to stop before weir says that it waits.
	stopNoticeDelay = time.Second
)

// stopRequest is a reason to end a remote process early.
type stopRequest struct {
	why      string         // for the job's history
	signal   syscall.Signal // that the process gets first; 0: the usual one
	exit     error          // what weir exits with
	isUrgent bool           // nobody waits for the last output
	isEscape bool           // the user does not expect the cluster to answer
	problem  error          // why the process may go on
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
	if errors.Is(err, syscall.EPIPE) || (runtime.GOOS == "windows" && (errors.Is(err, windowsBrokenPipe) || errors.Is(err, windowsNoData))) {
		r.exit = cmdenv.QuietExit(128 + int(syscall.SIGPIPE))
	}
	return r
}

// stopProcess asks the cluster to end the remote process. It gives up by itself if that does not answer.
type stopProcess func(ctx context.Context, request *stopRequest) error

// describeCancellation returns the reason with which the request cancels a job. It tells the worker the signal.
func (r *stopRequest) describeCancellation() string {
	if r.signal == 0 || r.signal == syscall.SIGTERM {
		return r.why
	}
	return console.AddSignalToReason(r.why, r.signal)
}

// notifyStopSignals sends the signals that stop a remote process to a channel.
func notifyStopSignals(to chan<- os.Signal) {
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT} {
		if !signal.Ignored(s) { // as under nohup
			signal.Notify(to, s)
		}
	}
}

// beginAttachment handles signals until the caller calls endAttachment. The context ends when weir no longer waits
// for the process. stop is called once at most.
func beginAttachment(ctx context.Context, e *cmdenv.Env, stop stopProcess) (context.Context, *attachment) {
	a := &attachment{env: e, terminal: tty.New(e.Stdin, e.Stdout), stops: make(chan *stopRequest, 1),
		seenSignals: make(chan os.Signal, 1), signalled: make(chan struct{}), hurry: make(chan struct{})}
	a.ctx, a.leave = context.WithCancelCause(ctx)
	signals, brokenPipes := make(chan os.Signal, 2), make(chan os.Signal, 1)
	notifyStopSignals(signals)
	notifyStopSignals(a.seenSignals)
	signal.Notify(brokenPipes, syscall.SIGPIPE) // so that the write fails, and does not end this process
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

// requestStop never waits. Only the first request counts.
func (a *attachment) requestStop(r *stopRequest) {
	select {
	case a.stops <- r:
	default:
	}
}

// stopAndWait stops the process, and lets it finish unless there is another signal or the cluster does not answer.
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
	if a.stopped.isUrgent && a.hasTerminal.Load() { // whichever way weir has noticed that its user is gone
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

// explainWait tells a person what weir waits for, unless the process ends soon.
func (a *attachment) explainWait() {
	select {
	case <-time.After(stopNoticeDelay):
		a.printLine("waiting for the command to end (interrupt again to stop it now)")
	case <-a.ctx.Done():
	}
}

// leaveSoon stops waiting for the process, after a moment in which it may still end.
func (a *attachment) leaveSoon() {
	select {
	case <-time.After(urgentStopTimeout):
	case <-a.ctx.Done():
	}
	a.leave(cmdenv.ErrInterrupted)
}
