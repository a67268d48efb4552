package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/console"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// The worker sends a Ready frame, and starts the process only when the client answers with Control.Start. So a
// process has not run while hasStarted is false. The endpoint outlives the streams: when a stream breaks,
// stayAttached opens another, and the exchange of frames resumes.

const (
	// detachedNoticeDelay is how long a process is out of reach before Console.Detached is called.
	// It is longer than a change of leader takes.
	detachedNoticeDelay = 5 * time.Second
	// maxReattachDelay is the longest pause between two tries to attach.
	maxReattachDelay = 500 * time.Millisecond
)

// remoteProcess connects a Console to a process under one lease.
type remoteProcess struct {
	client   *Client
	request  *pb.AttachRequest
	local    Console
	endpoint *console.Endpoint
	fail     func(error) // ends Attach or AttachGuest with an error

	stop         func()
	connectEdits func() // called when the process is ready
	helpers      sync.WaitGroup
	disconnected chan struct{} // closed when no more frames can come
	shown        chan struct{} // closed when all frames have been passed on

	// hasStarted and end may be read only after shown is closed.
	hasStarted bool
	end        *pb.ConsoleEnd
}

// connectProcess begins to exchange frames. The caller must call disconnect.
func (c *Client) connectProcess(ctx context.Context, request *pb.AttachRequest, local Console, fail func(error)) *remoteProcess {
	request.Id = rand.Text()
	p := &remoteProcess{
		client: c, request: request, local: local, endpoint: console.New(), fail: fail,
		disconnected: make(chan struct{}), shown: make(chan struct{}),
	}
	connected, stop := context.WithCancel(ctx)
	p.stop = stop
	p.helpers.Go(func() {
		defer close(p.disconnected)
		if err := p.stayAttached(connected); err != nil {
			fail(err)
		}
	})
	p.helpers.Go(func() { p.passControl(connected) })
	p.prepareEdits(connected)
	go func() { // disconnect waits for this goroutine, but gives up if ctx ends while a Write blocks.
		defer close(p.shown)
		if err := p.showFrames(ctx, connected); err != nil {
			fail(err)
		}
	}()
	return p
}

// disconnect closes the streams, and waits until the output that has arrived is written, or ctx ends.
func (p *remoteProcess) disconnect(ctx context.Context) {
	p.stop()
	p.helpers.Wait()
	p.endpoint.Close()
	select {
	case <-p.shown:
	case <-ctx.Done():
	}
}

// stayAttached opens a stream to the process, and opens a new stream whenever it breaks. It returns
// nil when ctx or the lease ends, or the worker has nothing more to send.
func (p *remoteProcess) stayAttached(ctx context.Context) error {
	detachedAt := time.Now()
	delay := initialBackoff
	isReported := false
	for {
		wasAnswered, err := p.exchangeFrames(ctx)
		if wasAnswered {
			detachedAt = time.Now()
			delay = initialBackoff
			isReported = false
		}
		_, isDown := errors.AsType[*UnavailableError](err)
		isTemporary := isDown || errors.Is(err, io.EOF) || isRetryable(true, err)
		isGuest := p.request.Guest != nil
		switch away := time.Since(detachedAt); {
		case ctx.Err() != nil, Reason(err) == reason.Fenced:
			return nil
		case p.endpoint.HasEnd() && (isGuest || !isTemporary):
			// The last frame has arrived. For a job's own command, reconnect anyway after a
			// temporary error: the worker holds back the job's result until it knows that the frame
			// has arrived.
			return nil
		case !isTemporary:
			return err
		case away > console.AwayLimit:
			return fmt.Errorf("job %d has been out of reach for two minutes: %w", p.request.Job, err)
		case away > detachedNoticeDelay && !isReported && p.local.Detached != nil:
			isReported = true
			p.local.Detached()
		}
		_ = retry.Sleep(ctx, delay) // the next iteration notices if ctx has ended
		delay = min(delay*3/2, maxReattachDelay)
	}
}

// exchangeFrames runs one stream until it breaks.
func (p *remoteProcess) exchangeFrames(ctx context.Context) (wasAnswered bool, err error) {
	ctx, end := context.WithCancel(ctx)
	defer end()
	stream, err := pb.NewConsoleServiceClient(p.client.RetryFor(DefaultRetryFor)).Attach(ctx)
	if err != nil {
		return false, err
	}
	_ = stream.Send(&pb.ConsoleMessage{Attach: proto.CloneOf(p.request)}) // if Send fails, Recv returns the cause
	err = p.endpoint.Exchange(stream, end, func(m *pb.ConsoleMessage) error {
		if m.Refusal != "" {
			return newRefusal(codes.FailedPrecondition, reason.Refused, fmt.Sprintf("job %d: %s", p.request.Job, m.Refusal))
		}
		wasAnswered = true
		p.request.Resume = true
		return nil
	})
	return wasAnswered, err
}

// passControl forwards terminal resizes and stop requests to the process, until ctx ends.
func (p *remoteProcess) passControl(ctx context.Context) {
	for hangup, interrupt, hurry := p.local.Hangup, p.local.Interrupt, p.local.Hurry; ; {
		select {
		case size := <-p.local.Resized:
			p.endpoint.SetControl(func(c *console.Control) { c.Size = size })
		case <-hangup:
			hangup = nil
			p.endpoint.SetControl(func(c *console.Control) { c.HangUp = true })
		case signal := <-interrupt:
			interrupt = nil
			p.endpoint.SetControl(func(c *console.Control) {
				c.HangUp = true
				c.Signal = console.NameSignal(signal)
			})
		case <-hurry:
			hurry = nil
			p.endpoint.SetControl(func(c *console.Control) { c.Hurry = true })
		case <-ctx.Done():
			return
		}
	}
}

// showFrames passes the worker's frames to the local Console, until there are no more or ctx ends.
// It starts the process only if the connected context has not ended.
func (p *remoteProcess) showFrames(ctx, connected context.Context) error {
	for ctx.Err() == nil {
		frame, err := p.endpoint.NextFrame()
		if err != nil {
			return nil
		}
		switch f := frame.Content.(type) {
		case *pb.ConsoleFrame_Data:
			_, err = p.local.Stdout.Write(f.Data)
		case *pb.ConsoleFrame_ErrorData:
			_, err = p.local.Stderr.Write(f.ErrorData)
		case *pb.ConsoleFrame_Notice:
			if p.local.Notice != nil {
				p.local.Notice(f.Notice)
			}
		case *pb.ConsoleFrame_Workspace:
			if p.local.Workspace != nil {
				p.local.Workspace(f.Workspace)
			}
		case *pb.ConsoleFrame_Ready:
			if !p.hasStarted && connected.Err() == nil {
				p.connectEdits()
				p.startProcess(f.Ready)
			}
		case *pb.ConsoleFrame_Suspended:
			if p.local.Suspended != nil && !p.endpoint.HasEnd() {
				p.local.Suspended()
			}
			p.endpoint.SetControl(func(c *console.Control) { c.Resumed++ })
		case *pb.ConsoleFrame_Signalled:
			if p.local.Signalled != nil {
				p.local.Signalled()
			}
		case *pb.ConsoleFrame_End:
			p.end = f.End
		}
		if err != nil {
			return fmt.Errorf("write the command's output: %w", err)
		}
	}
	return nil
}

func (p *remoteProcess) startProcess(checkout string) {
	p.hasStarted = true
	if p.local.Starting != nil {
		p.local.Starting(checkout)
	}
	p.endpoint.SetControl(func(c *console.Control) { c.Start = true })
	go p.sendInput() // exits when its Read returns after disconnect
}

func (p *remoteProcess) sendInput() {
	if p.local.Stdin != nil {
		// The wrapper hides a file's WriteTo method, whose errors would not tell a failed read from
		// a failed write.
		_, err := io.CopyBuffer(p.endpoint.Data(), struct{ io.Reader }{p.local.Stdin}, make([]byte, 64<<10))
		if err != nil && !errors.Is(err, console.ErrClosed) {
			// Fail instead of sending EOF, so that the command does not mistake partial input for
			// all of it.
			p.fail(fmt.Errorf("read the command's input: %w", err))
		}
		if err != nil {
			return
		}
	}
	p.endpoint.SendEnd(nil)
}
