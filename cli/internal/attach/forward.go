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
	"github.com/weirbuild/weir/internal/chans"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/forward"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// relayRestartDelay lets a job that has ended its relay finish, if it is about to.
	relayRestartDelay = time.Second
	// maxShortRelays is how many relays in a row may end within steadyRelayTime, before weir starts no other.
	maxShortRelays  = 3
	steadyRelayTime = time.Minute
	// relayHangupTimeout is how long weir waits for the last data of a relay, and for the worker to end it.
	relayHangupTimeout = time.Second
	// maxRelayErrorBytes is how much of a relay's errors is shown.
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

// portForwarder keeps a relay running in a job, and passes it the connections to local ports. A nil one does nothing.
type portForwarder struct {
	listeners *forward.Listeners
	ready     chan struct{} // closed when the first relay has answered
	hangup    chan struct{} // closed when the command has ended
	ended     chan struct{} // closed when nothing is forwarded any more; nil: it has not begun
	err       error         // once ended: why, unless the job or the command has ended
	leave     context.CancelFunc
	hasWarned bool // of a shared network
}

// listenForForwards takes the local ports of --forward, so that one that is in use is an error before anything
// runs. The caller must call stopForwarding.
func (o *Options) listenForForwards() (*portForwarder, error) {
	ports, err := parseForwardedPorts(o.Forwards)
	if len(ports) == 0 {
		return nil, err
	}
	listeners, err := forward.Listen(ports)
	if err != nil {
		return nil, fmt.Errorf("%w: choose another with --forward LOCAL:PORT", err)
	}
	return &portForwarder{listeners: listeners, ready: make(chan struct{}), hangup: make(chan struct{})}, nil
}

// startWithCommand makes a console begin to forward when its process starts. The process goes on if that fails.
func (f *portForwarder) startWithCommand(ctx context.Context, cl *client.Client, job uint64, local *client.Console) {
	if f == nil {
		return
	}
	f.hasWarned = true // the worker does that before the command starts, where it disturbs no prompt
	started, starting, notice := make(chan struct{}), local.Starting, local.Notice
	local.Starting = func(checkout string) {
		starting(checkout)
		close(started)
	}
	f.runInBackground(ctx, func(ctx context.Context) error {
		select {
		case <-started:
		case <-f.hangup:
			return nil
		}
		err := f.keepRelayRunning(ctx, cl, job, notice)
		if err != nil {
			notice("no port is forwarded: " + cmdenv.ErrorMessage(err))
		}
		return err
	})
}

// startInRunningJob returns when the ports are forwarded, or with an error at an interrupt.
func (f *portForwarder) startInRunningJob(ctx context.Context, cl *client.Client, job uint64, notice func(string), interrupt <-chan syscall.Signal) error {
	if f == nil {
		return nil
	}
	f.runInBackground(ctx, func(ctx context.Context) error {
		err := f.keepRelayRunning(ctx, cl, job, notice)
		if err != nil && chans.IsClosed(f.ready) {
			notice("no port is forwarded: " + cmdenv.ErrorMessage(err))
		}
		return err
	})
	select {
	case <-f.ready:
		return nil
	case <-f.ended:
		return cmp.Or(f.err, fmt.Errorf("job %d has ended", job))
	case <-interrupt:
		return cmdenv.ErrInterrupted
	}
}

// ForwardWithoutCommand forwards ports into a running job until that ends, or the user interrupts it.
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
	case <-f.ended:
	}
	if err := a.endAttachment(&pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}, nil); err != nil || f.err == nil {
		return err
	}
	return cmdenv.MarkReported(f.err) // the user has had a notice
}

// runInBackground lets run outlast ctx, so that stopForwarding can still tell the worker.
func (f *portForwarder) runInBackground(ctx context.Context, run func(context.Context) error) {
	ctx, f.leave = context.WithCancel(context.WithoutCancel(ctx))
	f.ended = make(chan struct{})
	go func() { // stopForwarding waits for it
		defer close(f.ended)
		defer f.listeners.Close()
		f.err = run(ctx)
	}()
}

// stopForwarding ends the relay, and frees the local ports. It may be called again.
func (f *portForwarder) stopForwarding() {
	if f == nil || chans.IsClosed(f.hangup) {
		return
	}
	close(f.hangup)
	f.listeners.Close()
	if f.ended != nil {
		late := time.AfterFunc(relayHangupTimeout, f.leave)
		<-f.ended
		late.Stop()
		f.leave()
	}
}

// keepRelayRunning returns nil when the attempt or the command ends. It replaces a relay that the job has killed, or
// that the worker has ended while this process was suspended.
func (f *portForwarder) keepRelayRunning(ctx context.Context, cl *client.Client, id uint64, notice func(string)) error {
	var attempts int
	var whyEnded error
	for shortRelays := 0; ; shortRelays++ {
		job, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
		attempts = cmp.Or(attempts, len(job.GetAttempts()))
		switch {
		case chans.IsClosed(f.hangup):
			return nil
		case err != nil:
			return err
		case job.State != pb.JobState_JOB_STATE_RUNNING || job.CancelRequested || len(job.Attempts) != attempts:
			return nil
		case whyEnded != nil && (shortRelays >= maxShortRelays || !chans.IsClosed(f.ready)):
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
		case <-f.hangup:
			return nil
		}
	}
}

// runRelay starts a relay in the job, forwards connections until that ends, and returns why it has; nil: with the job.
func (f *portForwarder) runRelay(ctx context.Context, cl *client.Client, job *pb.Job, notice func(string)) error {
	input, toRelay := io.Pipe()
	fromRelay, output := io.Pipe()
	hangup, tunnelEnded := make(chan struct{}), make(chan struct{})
	tunnel := forward.Tunnel{Listeners: f.listeners, Notice: notice, Ready: func() {
		if !chans.IsClosed(f.ready) {
			close(f.ready)
		}
	}}
	var tunnelErr error
	var helpers sync.WaitGroup
	helpers.Go(func() {
		defer close(tunnelEnded)
		tunnelErr = tunnel.Run(fromRelay, toRelay)
	})
	helpers.Go(func() {
		select {
		case <-f.hangup:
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
	_, _ = input.Close(), output.Close() // which cannot fail
	helpers.Wait()
	switch {
	case tunnelErr != nil && !errors.Is(tunnelErr, io.ErrUnexpectedEOF):
		return tunnelErr
	case err != nil && jobkind.IsOldRefusalOfForward(client.Message(err)):
		return cmdenv.RefusedError("job %d: its worker or the leader runs a release without --forward: upgrade them", job.Id)
	case err != nil, outcome.GetKind() == pb.OutcomeKind_OUTCOME_CANCELLED:
		return err
	}
	return errors.New(ui.Clean(strings.TrimSpace(fmt.Sprintf("weir's relay in job %d has ended%s %s", job.Id, ui.Why(outcome), relayErrors))))
}

// droppingWriter ignores errors, so that a relay whose tunnel has failed stays attached until it has got its hangup.
type droppingWriter struct{ to io.Writer }

func (w droppingWriter) Write(p []byte) (int, error) {
	_, _ = w.to.Write(p)
	return len(p), nil
}

// textStart keeps the first maxRelayErrorBytes of a text.
type textStart []byte

func (t *textStart) Write(p []byte) (int, error) {
	*t = append(*t, p[:min(len(p), maxRelayErrorBytes-len(*t))]...)
	return len(p), nil
}
