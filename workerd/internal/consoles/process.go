package consoles

import (
	"errors"
	"io"
	"math"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// A console goes through these steps:
//
//  1. The executor reports that the command is ready, and waits until the client allows the start.
//  2. Frames travel over the client's latest stream. If the client has no stream for awayLimit, or hangs up,
//     the process is cancelled. While the process is suspended, the limit is console.SuspendedLimit.
//  3. Once the process is being stopped, its output waits for the client for at most stopGrace.
//  4. After the process has exited, deliverEnd sends its outcome, and waits for the client to receive that.

// stopGrace is how long the output of a process that is being stopped still waits for its reader.
const stopGrace = 3 * time.Second

// process is the console of a job's command, or of a guest.
type process struct {
	endpoint    *console.Endpoint
	awayLimit   time.Duration
	hasTerminal bool
	cancel      func(*executor.CancelledError)
	resized     chan executor.WindowSize // holds the latest size
	noteResize  func()                   // may be nil

	mayStart chan struct{} // closed when the client allows the command to start
	hungUp   chan struct{} // closed when the client has left for good
	stopping chan struct{} // closed when the process is being stopped
	hurry    chan struct{} // closed when the client denies a stopping process any more time to clean up

	mu        sync.Mutex
	streams   int            // number of client streams so far
	endStream func()         // ends the latest stream
	away      *time.Timer    // hangs up; runs while the client has no stream
	grace     *time.Timer    // ends the output's wait for the client; nil until the process is being stopped
	hasExited bool           // the final frame is being sent, so no notice may follow
	isOver    bool           // the console is closed, so no timer may start
	signal    syscall.Signal // the signal that the client sent with its hangup; 0: none

	suspensions uint64 // number of suspensions reported to the client
	resume      func() // continues the process; nil if it is not suspended
}

// newProcess returns a console that starts waiting for its client. cancel is called if the client
// hangs up, or stays away for awayLimit.
func newProcess(awayLimit time.Duration, hasTerminal bool, cancel func(*executor.CancelledError)) *process {
	p := &process{
		endpoint:    console.New(),
		awayLimit:   awayLimit,
		hasTerminal: hasTerminal,
		cancel:      cancel,
		resized:     make(chan executor.WindowSize, 1),
		endStream:   func() {},
		mayStart:    make(chan struct{}),
		hungUp:      make(chan struct{}),
		stopping:    make(chan struct{}),
		hurry:       make(chan struct{}),
	}
	p.away = time.AfterFunc(awayLimit, func() { p.hangUp("its client has been away for too long") })
	return p
}

// newConsole returns the executor's side of the console. terminal may be nil.
func (p *process) newConsole(terminal *pb.Terminal) *executor.Console {
	c := &executor.Console{
		Stdin: &inputReader{from: p.endpoint}, Stdout: p.endpoint.Data(), Stderr: p.endpoint.ErrorData(),
		Started: p.awaitStart, Stopping: p.beginStop, Notice: p.showNotice, Signalled: p.reportSignal, Hurry: p.hurry,
	}
	if terminal != nil {
		c.Terminal = &executor.Terminal{Term: terminal.Term, Size: windowSizeOf(terminal.Size), Resized: p.resized, Suspended: p.reportSuspension}
	}
	return c
}

func (p *process) showNotice(line string) {
	p.sendUnlessExited(&pb.ConsoleFrame{Content: &pb.ConsoleFrame_Notice{Notice: strings.ToValidUTF8(line, "?")}})
}

func (p *process) reportWorkspace(report *pb.WorkspaceReport) {
	report.Why = strings.ToValidUTF8(report.Why, "?")
	p.sendUnlessExited(&pb.ConsoleFrame{Content: &pb.ConsoleFrame_Workspace{Workspace: report}})
}

func (p *process) sendUnlessExited(frame *pb.ConsoleFrame) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.hasExited {
		p.endpoint.SendFrame(frame)
	}
}

// reportSignal tells the client that the process has received its signal. The client must not close
// the input before that.
func (p *process) reportSignal() {
	p.endpoint.SendFrame(&pb.ConsoleFrame{Content: &pb.ConsoleFrame_Signalled{Signalled: true}})
}

func (p *process) getSignal() syscall.Signal {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.signal
}

func windowSizeOf(s *pb.WindowSize) executor.WindowSize {
	return executor.WindowSize{Rows: uint16(min(s.GetRows(), math.MaxUint16)), Columns: uint16(min(s.GetColumns(), math.MaxUint16))}
}

// awaitStart tells the client that the command is ready, and waits until the client allows it to
// start or the process is being stopped.
func (p *process) awaitStart(checkout string) {
	p.endpoint.SendFrame(&pb.ConsoleFrame{Content: &pb.ConsoleFrame_Ready{Ready: strings.ToValidUTF8(checkout, "?")}})
	select {
	case <-p.mayStart:
	case <-p.stopping:
	}
}

// reportSuspension tells the client that the process is suspended, unless the client has not
// answered the previous report yet. resume is called when the client answers.
func (p *process) reportSuspension(resume func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.resume == nil {
		p.suspensions++
		p.endpoint.SendFrame(&pb.ConsoleFrame{Content: &pb.ConsoleFrame_Suspended{Suspended: true}})
	}
	p.resume = resume
}

// serveClient exchanges frames over a stream, which replaces any earlier one.
func (p *process) serveClient(stream console.Stream, endStream func()) error {
	p.mu.Lock()
	p.endStream()
	p.away.Stop()
	p.streams++
	number := p.streams
	p.endStream = endStream
	p.mu.Unlock()

	err := p.endpoint.Exchange(stream, endStream, p.applyControl)
	if errors.Is(err, console.ErrProtocol) {
		p.hangUp(err.Error())
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.streams != number || p.isOver:
	case p.resume != nil:
		p.away.Reset(console.SuspendedLimit)
	default:
		p.away.Reset(p.awayLimit)
	}
	return err
}

// applyControl acts on the control fields of a client's message: a hangup, a new window size, a request to
// hurry, the permission to start, and the answer to the latest report of a suspension.
func (p *process) applyControl(m *pb.ConsoleMessage) error {
	if m.HangUp {
		p.mu.Lock()
		p.signal = console.ParseSignal(m.Signal)
		p.mu.Unlock()
		p.hangUp("its client has hung up, or lost its capability")
	}
	if m.Size != nil && p.noteResize != nil {
		p.noteResize()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if m.Size != nil {
		select {
		case <-p.resized:
		default:
		}
		p.resized <- windowSizeOf(m.Size)
	}
	if m.Hurry {
		closeOnce(p.hurry)
	}
	if m.Start {
		closeOnce(p.mayStart)
	}
	if p.resume != nil && m.Resumed == p.suspensions {
		p.resume()
		p.resume = nil
	}
	return nil
}

// hangUp ends the process, as closing a terminal does.
func (p *process) hangUp(why string) {
	cause := &executor.CancelledError{Reason: why}
	if p.hasTerminal {
		cause.Signal = syscall.SIGHUP
	}
	p.cancel(cause)
	p.mu.Lock()
	closeOnce(p.hungUp)
	p.mu.Unlock()
	p.beginStop()
}

// beginStop marks the process as stopping. From then on, a slow or absent client can delay the
// process by at most stopGrace.
func (p *process) beginStop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	closeOnce(p.stopping)
	if p.grace == nil && !p.isOver {
		p.grace = time.AfterFunc(stopGrace, p.endpoint.StopWaiting)
	}
}

// deliverEnd sends the last frame, and closes the console. It reports whether the client has got everything.
func (p *process) deliverEnd(outcome *pb.Outcome, kill <-chan struct{}) bool {
	if outcome != nil {
		outcome.Message = strings.ToValidUTF8(outcome.Message, "?")
	}
	p.mu.Lock()
	p.hasExited = true
	p.mu.Unlock()
	p.endpoint.SendEnd(outcome)
	// Wait for a client that may be away. A stop ends that wait, and leaves the client only stopGrace.
	p.awaitDelivery(p.awayLimit, p.stopping, kill)
	p.awaitDelivery(stopGrace, nil, kill)
	p.endpoint.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isOver = true
	p.away.Stop()
	if p.grace != nil {
		p.grace.Stop()
	}
	return isClosed(p.endpoint.Delivered())
}

// awaitDelivery waits until the client has the last frame, at most for a time or until a channel is closed.
func (p *process) awaitDelivery(limit time.Duration, stop, kill <-chan struct{}) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-p.endpoint.Delivered():
	case <-timer.C:
	case <-stop:
	case <-kill:
	}
}

// closeOnce closes a channel unless it is closed. The process's lock is held.
func closeOnce(c chan struct{}) {
	if !isClosed(c) {
		close(c)
	}
}

// inputReader reads the client's frames as standard input.
type inputReader struct {
	from *console.Endpoint
	rest []byte
	err  error
}

func (r *inputReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 && r.err == nil {
		var f *pb.ConsoleFrame
		if f, r.err = r.from.NextFrame(); f.GetEnd() != nil {
			r.err = io.EOF
		}
		r.rest = f.GetData()
	}
	if len(r.rest) == 0 {
		return 0, r.err
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
