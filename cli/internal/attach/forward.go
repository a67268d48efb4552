package attach

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/forward"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// --forward listens on local ports, and carries their connections over the standard streams of a relay: a
// second process that weir starts in the job. One goroutine keeps a relay running. It and its callers
// coordinate through a forwardState, which only advances: listening, awaiting the command, connecting,
// relaying, stopping, ended. whenPast(s) returns a channel that is closed once the state is later than s.

const (
	// relayRestartDelay is the pause before restarting a relay, the process in the job that
	// forwards ports. If the relay ended because the job is ending, the pause lets the job finish.
	relayRestartDelay = time.Second
	// maxShortRelays is how many relays in a row may end within steadyRelayTime before weir stops
	// restarting them.
	maxShortRelays  = 3
	steadyRelayTime = time.Minute
	// relayHangupTimeout is how long weir waits for a relay's last data, and for the worker to end
	// the relay.
	relayHangupTimeout = time.Second
	// maxRelayErrorBytes is how much of a relay's standard error is shown.
	maxRelayErrorBytes = 200
)

// parseForwardedPorts reads the values of --forward.
func parseForwardedPorts(values []string) ([]forward.Port, error) {
	if len(values) > jobkind.MaxForwardedPorts {
		return nil, cmdenv.UsageError("--forward is given %d times; the limit is %d", len(values), jobkind.MaxForwardedPorts)
	}
	var ports []forward.Port
	for _, value := range values {
		localText, remoteText, hasBoth := strings.Cut(value, ":")
		if !hasBoth {
			remoteText = localText
		}
		local, localErr := strconv.ParseUint(localText, 10, 16)
		remote, remoteErr := strconv.ParseUint(remoteText, 10, 16)
		if localErr != nil || remoteErr != nil || local == 0 || remote == 0 {
			return nil, cmdenv.UsageError("--forward %q is not valid: write PORT or LOCAL:PORT, with numbers from 1 to 65535", value)
		}
		if slices.ContainsFunc(ports, func(p forward.Port) bool { return p.Local == uint16(local) }) {
			return nil, cmdenv.UsageError("--forward names the local port %d twice: leave one out", local)
		}
		ports = append(ports, forward.Port{Local: uint16(local), Remote: uint16(remote)})
	}
	return ports, nil
}

// portForwarder forwards connections from local ports into a job, through a relay process that it
// keeps running in the job. A nil portForwarder does nothing.
type portForwarder struct {
	*forwardProgress
	listeners *forward.Listeners
	// err says why forwarding has ended. It is nil if the job or the command simply ended.
	err       error
	leave     context.CancelFunc
	hasWarned bool // the user was warned that the job shares the worker's network
}

// listenForForwards opens the local ports of --forward, so that a port in use is reported before
// anything runs. The caller must call stopForwarding.
func (o *Options) listenForForwards() (*portForwarder, error) {
	ports, err := parseForwardedPorts(o.Forwards)
	if len(ports) == 0 {
		return nil, err
	}
	listeners, err := forward.Listen(ports)
	if err != nil {
		return nil, fmt.Errorf("%w: choose another with --forward LOCAL:PORT", err)
	}
	return &portForwarder{listeners: listeners, forwardProgress: newForwardProgress()}, nil
}

// startWithCommand sets up local to start forwarding when the remote process starts. If forwarding
// fails, the process keeps running.
func (f *portForwarder) startWithCommand(ctx context.Context, cl *client.Client, job uint64, local *client.Console) {
	if f == nil {
		return
	}
	// Do not warn about a shared network here. The worker does so before the command starts, when
	// the warning cannot disturb a prompt.
	f.hasWarned = true
	starting := local.Starting
	notice := local.Notice
	local.Starting = func(checkout string) {
		starting(checkout)
		f.advanceTo(forwardConnecting)
	}
	f.advanceTo(forwardAwaitingCommand)
	f.runInBackground(ctx, func(ctx context.Context) error {
		<-f.whenPast(forwardAwaitingCommand)
		if f.isIn(forwardStopping) {
			return nil
		}
		err := f.keepRelayRunning(ctx, cl, job, notice)
		if err != nil {
			notice("no port is forwarded: " + cmdenv.ErrorMessage(err))
		}
		return err
	})
}

// startInRunningJob starts forwarding into a running job, and returns once the ports are forwarded.
// It returns an error if forwarding fails or the user interrupts.
func (f *portForwarder) startInRunningJob(
	ctx context.Context,
	cl *client.Client,
	job uint64,
	notice func(string),
	interrupt <-chan syscall.Signal,
) error {
	if f == nil {
		return nil
	}
	f.advanceTo(forwardConnecting)
	f.runInBackground(ctx, func(ctx context.Context) error {
		err := f.keepRelayRunning(ctx, cl, job, notice)
		if err != nil && f.isIn(forwardRelaying) {
			notice("no port is forwarded: " + cmdenv.ErrorMessage(err))
		}
		return err
	})
	select {
	case <-f.whenPast(forwardConnecting):
		if !f.isIn(forwardEnded) {
			return nil
		}
		return cmp.Or(f.err, fmt.Errorf("job %d has ended", job))
	case <-interrupt:
		return cmdenv.ErrInterrupted
	}
}

// ForwardWithoutCommand forwards ports into a running job until the job ends or the user interrupts
// weir.
func ForwardWithoutCommand(ctx context.Context, e *cmdenv.Env, cl *client.Client, job *pb.Job, o Options) error {
	f, err := o.listenForForwards()
	if err != nil {
		return err
	}
	defer f.stopForwarding()
	interrupt := make(chan syscall.Signal, 1)
	ctx, a := beginAttachment(ctx, e, func(_ context.Context, stop *stopRequest) error {
		interrupt <- stop.signal
		return nil
	})
	if err := f.startInRunningJob(ctx, cl, job.Id, a.printLine, interrupt); err != nil {
		return a.endAttachment(nil, err)
	}
	a.printLine(fmt.Sprintf("forwarding into job %d until it ends; Ctrl-C leaves it running", job.Id))
	select {
	case <-interrupt:
		return a.endAttachment(nil, cmdenv.ErrInterrupted)
	case <-f.whenPast(forwardStopping):
	}
	if err := a.endAttachment(&pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}, nil); err != nil || f.err == nil {
		return err
	}
	return cmdenv.MarkReported(f.err) // the error was already printed as a notice
}

// runInBackground calls run in a goroutine. Its context is not cancelled with ctx, so that
// stopForwarding can still tell the worker to end the relay.
func (f *portForwarder) runInBackground(ctx context.Context, run func(context.Context) error) {
	ctx, f.leave = context.WithCancel(context.WithoutCancel(ctx))
	go func() { // stopForwarding waits for this goroutine
		defer f.advanceTo(forwardEnded)
		defer f.leave()
		defer f.listeners.Close()
		f.err = run(ctx)
	}()
}

// stopForwarding ends the relay and closes the local ports. It is safe to call more than once.
func (f *portForwarder) stopForwarding() {
	if f == nil {
		return
	}
	if f.isIn(forwardListening) {
		f.listeners.Close()
		f.advanceTo(forwardEnded)
	}
	if f.isIn(forwardEnded) {
		return
	}
	f.advanceTo(forwardStopping)
	f.listeners.Close()
	late := time.AfterFunc(relayHangupTimeout, f.leave)
	defer late.Stop()
	<-f.whenPast(forwardStopping)
}

// keepRelayRunning runs a relay in the job, and returns nil when the attempt or the command ends.
// It restarts a relay that the job has killed, or that the worker ended while this process was
// suspended.
func (f *portForwarder) keepRelayRunning(ctx context.Context, cl *client.Client, id uint64, notice func(string)) error {
	var attempts int
	var whyEnded error
	for shortRelays := 0; ; shortRelays++ {
		job, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
		attempts = cmp.Or(attempts, len(job.GetAttempts()))
		switch {
		case f.isIn(forwardStopping):
			return nil
		case err != nil:
			return err
		case job.State != pb.JobState_JOB_STATE_RUNNING || job.CancelRequested || len(job.Attempts) != attempts:
			return nil
		case whyEnded != nil && (shortRelays >= maxShortRelays || f.isIn(forwardConnecting)):
			return whyEnded
		}
		begun := time.Now()
		whyEnded = f.runRelay(ctx, cl, job, notice)
		if whyEnded == nil {
			return nil
		}
		if time.Since(begun) > steadyRelayTime {
			shortRelays = 0
		}
		select {
		case <-time.After(relayRestartDelay):
		case <-f.whenPast(forwardRelaying):
			return nil
		}
	}
}

// runRelay starts a relay in the job and forwards connections until the relay ends. It returns the
// reason, or nil if the relay ended with the job.
func (f *portForwarder) runRelay(ctx context.Context, cl *client.Client, job *pb.Job, notice func(string)) error {
	input, toRelay := io.Pipe()
	fromRelay, output := io.Pipe()
	hangup := make(chan struct{})
	tunnelEnded := make(chan struct{})
	tunnel := forward.Tunnel{Listeners: f.listeners, Notice: notice, Ready: func() { f.advanceTo(forwardRelaying) }}
	var tunnelErr error
	var helpers sync.WaitGroup
	helpers.Go(func() {
		defer close(tunnelEnded)
		tunnelErr = tunnel.Run(fromRelay, toRelay)
	})
	helpers.Go(func() {
		select {
		case <-f.whenPast(forwardRelaying):
		case <-tunnelEnded:
		}
		close(hangup)
	})
	var relayErrors textStart
	outcome, err := cl.AttachGuest(ctx, job, jobkind.NewForwardGuest(f.listeners.RemotePorts()), client.Console{
		Stdin: input, Stdout: droppingWriter{output}, Stderr: &relayErrors, Hangup: hangup, Notice: func(line string) {
			if !f.hasWarned {
				f.hasWarned = true
				notice(line)
			}
		},
	})
	_, _ = input.Close(), output.Close() // closing a pipe cannot fail
	helpers.Wait()
	switch {
	case tunnelErr != nil && !errors.Is(tunnelErr, io.ErrUnexpectedEOF):
		return tunnelErr
	case err != nil, outcome.GetKind() == pb.OutcomeKind_OUTCOME_CANCELLED:
		return err
	}
	return errors.New(ui.Clean(strings.TrimSpace(fmt.Sprintf("weir's relay in job %d has ended%s %s", job.Id, ui.Why(outcome), relayErrors))))
}

// droppingWriter ignores write errors. After a tunnel has failed, this keeps its relay attached
// until the relay has received the hangup.
type droppingWriter struct{ to io.Writer }

func (w droppingWriter) Write(p []byte) (int, error) {
	_, _ = w.to.Write(p)
	return len(p), nil
}

// textStart is a writer that keeps only the first maxRelayErrorBytes.
type textStart []byte

func (t *textStart) Write(p []byte) (int, error) {
	*t = append(*t, p[:min(len(p), maxRelayErrorBytes-len(*t))]...)
	return len(p), nil
}
