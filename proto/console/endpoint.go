// Package console carries the input and output of a process over streams that may break: every frame
// arrives once and in order, and neither side holds more than a window of them. The client and the worker
// each have an Endpoint. The package does not dial, and only LineGate looks at the data. See docs/design/streams.md.
package console

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/sys/heapfloor"
	"github.com/weirbuild/weir/proto/pb"
)

// AwayLimit is how long a process waits for its client, and a client for its process: two minutes,
// and the time to reconnect.
const AwayLimit = 2*time.Minute + 5*time.Second

// SuspendedLimit replaces AwayLimit for a suspended process, whose client is suspended too and so cannot answer.
const SuspendedLimit = time.Hour

const (
	// Window is how many bytes may be sent and not yet consumed.
	Window = 2 << 20
	// ackBytes is how many bytes are consumed before an acknowledgement is sent in a message of its
	// own. Until then, acknowledgements ride on other messages, so a keystroke and its echo cost
	// one message each.
	ackBytes = Window / 4
	// frameOverhead is added to the size of each frame in flow control, so that tiny frames cannot
	// fill the memory.
	frameOverhead = 128
	// messageBytes keeps a message within gRPC's 32 KiB buffers. For a larger message, gRPC zeroes
	// a 1 MiB buffer on every hop.
	messageBytes  = 32<<10 - 256
	maxFrameBytes = messageBytes - frameOverhead
)

// ErrClosed is the error of an endpoint after Close.
var ErrClosed = errors.New("the console is closed")

// Stream is one side of a call of the ConsoleService.
type Stream interface {
	Send(*pb.ConsoleMessage) error
	Recv() (*pb.ConsoleMessage, error)
}

// Control is the out-of-band state that a client sends to its process. It does not queue behind the
// frames.
type Control struct {
	Start, HangUp bool   // the command may start; the process is to end
	Signal        string // name of the signal to send with HangUp
	Hurry         bool   // a process that is being stopped gets no more time to clean up
	Size          *pb.WindowSize
	Resumed       uint64 // how many times the client has resumed the process
}

// Endpoint is one end of a console. It is safe for concurrent use.
//
// The frames of each direction are numbered from 0. An endpoint keeps each frame that it sends until the other
// side says that it has consumed it, so a new stream can repeat what a broken one has lost. The receiver skips
// the frames that it has already. A writer of data blocks while Window bytes are kept.
type Endpoint struct {
	delivered chan struct{} // closed when the other side has our last frame

	mu sync.Mutex
	// The conditions are separate because each needless wake-up delays the echo of a keystroke.
	hasRoom, hasFrame, hasMessage sync.Cond
	closed                        bool
	floor                         heapfloor.Stream // makes garbage collections rarer once much data has passed

	kept        []*pb.ConsoleFrame // outgoing frames that the other side has not consumed
	firstKept   uint64             // the number of kept[0]
	keptBytes   int                // the size of kept, by frameCost
	totalBytes  int64              // total size of all outgoing frames so far
	latest      *exchange          // what was sent on the current or last stream; never nil
	isDelivered bool               // delivered is closed
	mayDrop     bool               // data is dropped when the window is full
	isCut       bool               // some data has been dropped
	control     Control

	inbox        []*pb.ConsoleFrame // received, and not consumed
	inboxBytes   int
	consumed     uint64 // how many frames NextFrame has returned, which is the number of inbox[0]
	unackedBytes int    // bytes consumed since acksDue last grew
	acksDue      uint64 // how often unackedBytes has reached ackBytes
	hasEnd       bool   // the other side's last frame has arrived
}

// New returns an endpoint without a stream.
func New() *Endpoint {
	e := &Endpoint{delivered: make(chan struct{}), latest: &exchange{over: true}}
	e.hasRoom.L = &e.mu
	e.hasFrame.L = &e.mu
	e.hasMessage.L = &e.mu
	return e
}

// changeAndWake calls change under the lock, and wakes all waiting goroutines.
func (e *Endpoint) changeAndWake(change func()) {
	e.mu.Lock()
	defer e.mu.Unlock()
	change()
	e.hasRoom.Broadcast()
	e.hasFrame.Broadcast()
	e.hasMessage.Broadcast()
}

func frameCost(f *pb.ConsoleFrame) int {
	return frameOverhead + len(f.GetData()) + len(f.GetErrorData()) + len(f.GetNotice()) + len(f.GetReady()) + proto.Size(f.GetWorkspace())
}

// SendFrame queues a control frame, such as a notice. It ignores the window and never blocks,
// because there are only a few such frames.
func (e *Endpoint) SendFrame(f *pb.ConsoleFrame) { e.changeAndWake(func() { e.keepFrame(f) }) }

// SendEnd queues the last frame.
func (e *Endpoint) SendEnd(outcome *pb.Outcome) {
	e.changeAndWake(func() {
		e.keepFrame(&pb.ConsoleFrame{Content: &pb.ConsoleFrame_End{End: &pb.ConsoleEnd{Outcome: outcome, Cut: e.isCut}}})
	})
}

func (e *Endpoint) keepFrame(f *pb.ConsoleFrame) {
	e.kept = append(e.kept, f)
	e.keptBytes += frameCost(f)
	e.totalBytes += int64(frameCost(f))
	e.floor.AddBytes(frameCost(f))
}

// Data returns a writer for standard input or standard output. Writes block while the window is
// full or the network link is congested.
func (e *Endpoint) Data() io.Writer { return dataWriter{e, false} }

// ErrorData is like Data, for standard error.
func (e *Endpoint) ErrorData() io.Writer { return dataWriter{e, true} }

type dataWriter struct {
	to      *Endpoint
	isError bool
}

func (w dataWriter) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, maxFrameBytes) {
		f := &pb.ConsoleFrame{}
		if data := bytes.Clone(part); w.isError {
			f.Content = &pb.ConsoleFrame_ErrorData{ErrorData: data}
		} else {
			f.Content = &pb.ConsoleFrame_Data{Data: data}
		}
		if err := w.to.sendData(f); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

func (e *Endpoint) sendData(f *pb.ConsoleFrame) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	isFull := func() bool { return e.keptBytes >= Window || e.isLineFull() }
	for isFull() && !e.closed && !e.mayDrop {
		e.hasRoom.Wait()
	}
	switch {
	case e.closed:
		return ErrClosed
	// Only a full window drops data. A busy network link makes a writer wait, but is no reason to drop.
	case e.isCut || e.keptBytes >= Window: // Once data has been dropped, drop all later data too.
		e.isCut = true
	default:
		e.keepFrame(f)
		e.hasMessage.Broadcast()
	}
	return nil
}

// isLineFull reports whether more data would queue for too long on the line: the network link, whose speed the
// stream's pacer measures. While no stream is connected, it returns false, so the whole window may be used.
func (e *Endpoint) isLineFull() bool {
	x := e.latest
	unsentBytes := min(int64(e.keptBytes), e.totalBytes-x.nextByte)
	return !x.over && !x.pacer.hasRoomAfter(unsentBytes) // over: the stream has ended
}

// StopWaiting makes writers drop the rest of their data, instead of blocking, once the window is
// full. The last frame has Cut set if any data was dropped.
func (e *Endpoint) StopWaiting() { e.changeAndWake(func() { e.mayDrop = true }) }

// SetControl changes the Control state, which is sent on the current stream and on every later
// stream.
func (e *Endpoint) SetControl(change func(*Control)) { e.changeAndWake(func() { change(&e.control) }) }

// NextFrame waits for the next frame from the other side. After Close it returns the frames that have
// arrived, and then ErrClosed.
func (e *Endpoint) NextFrame() (*pb.ConsoleFrame, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for len(e.inbox) == 0 && !e.closed {
		e.hasFrame.Wait()
	}
	if len(e.inbox) == 0 {
		return nil, ErrClosed
	}
	f := e.inbox[0]
	e.inbox[0] = nil
	e.inbox = e.inbox[1:]
	e.inboxBytes -= frameCost(f)
	e.consumed++
	e.unackedBytes += frameCost(f)
	if e.unackedBytes >= ackBytes {
		e.unackedBytes = 0
		e.acksDue++
		e.hasMessage.Broadcast()
	}
	return f, nil
}

// Delivered is closed when the other side has received the last frame.
func (e *Endpoint) Delivered() <-chan struct{} { return e.delivered }

// HasEnd reports whether the other side's last frame has arrived.
func (e *Endpoint) HasEnd() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.hasEnd
}

// Close closes the endpoint, drops its unsent frames, and unblocks all calls on it.
func (e *Endpoint) Close() {
	e.changeAndWake(func() {
		e.closed = true
		e.kept = nil
		e.keptBytes = 0
	})
}

// acceptMessage processes a message from the other side. It skips frames that were already
// received.
func (e *Endpoint) acceptMessage(m *pb.ConsoleMessage) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	received := e.consumed + uint64(len(e.inbox))
	switch {
	case e.closed:
		return ErrClosed
	case m.Consumed > e.firstKept+uint64(len(e.kept)):
		return fmt.Errorf("%w: it has acknowledged frames that were never sent", ErrProtocol)
	case m.Offset > received:
		return fmt.Errorf("%w: it has skipped from frame %d to %d", ErrProtocol, received, m.Offset)
	}

	// Forget the frames that the other side has consumed.
	for ; e.firstKept < m.Consumed; e.firstKept++ {
		e.keptBytes -= frameCost(e.kept[0])
		e.kept[0] = nil
		e.kept = e.kept[1:]
		e.hasRoom.Broadcast()
	}
	if m.HasEnd && !e.isDelivered {
		e.isDelivered = true
		close(e.delivered)
	}

	// Take the new frames. m.Offset is the number of the message's first frame.
	for _, f := range m.Frames[min(received-m.Offset, uint64(len(m.Frames))):] {
		if e.hasEnd || e.inboxBytes+frameCost(f) > 2*Window {
			return fmt.Errorf("%w: it has sent more than it may", ErrProtocol)
		}
		f = withoutExtras(f)
		e.inbox = append(e.inbox, f)
		e.inboxBytes += frameCost(f)
		e.floor.AddBytes(frameCost(f))
		e.hasFrame.Broadcast()
		e.hasEnd = f.GetEnd() != nil
		if e.hasEnd {
			e.hasMessage.Broadcast()
		}
	}
	return nil
}

// withoutExtras returns the frame without unknown protobuf fields, whose size frameCost does not
// count.
func withoutExtras(f *pb.ConsoleFrame) *pb.ConsoleFrame {
	return &pb.ConsoleFrame{Content: f.GetContent()}
}
