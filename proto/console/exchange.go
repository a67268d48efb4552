package console

import (
	"errors"
	"sync"

	"github.com/weirbuild/weir/proto/pb"
)

// ErrProtocol means that the other side has violated the protocol, so opening another stream would
// not help.
var ErrProtocol = errors.New("the other side of the console is broken")

// exchange records what has been sent to the other side on one stream. The endpoint's lock guards
// it.
type exchange struct {
	over      bool
	hasSent   bool
	nextFrame uint64
	nextByte  int64 // offset of nextFrame, counted like Endpoint.totalBytes
	acksSent  uint64
	toldEnd   bool
	control   Control

	pacer         pacer
	receivedProbe uint64
	answeredProbe uint64
}

// Exchange sends and receives over a stream until that breaks, and returns why. It begins with the first frame
// that the other side has not consumed. inspect sees each message first, and may end the exchange with an
// error. endStream must make the stream's calls return.
func (e *Endpoint) Exchange(s Stream, endStream func(), inspect func(*pb.ConsoleMessage) error) error {
	x := &exchange{pacer: newPacer()}
	e.changeAndWake(func() { e.latest = x })
	var sender sync.WaitGroup
	sender.Go(func() {
		for m := e.awaitMessage(x); m != nil; m = e.awaitMessage(x) {
			if s.Send(m) != nil {
				return // Recv returns the cause
			}
		}
		endStream()
	})
	defer sender.Wait()
	defer endStream()
	defer e.changeAndWake(func() { x.over = true })
	for {
		m, err := s.Recv()
		if err == nil {
			err = inspect(m)
		}
		if err == nil {
			err = e.acceptMessage(m)
		}
		if err != nil {
			return err
		}
		e.acceptProbes(x, m)
	}
}

// acceptProbes records the other side's pacing probe, and its answer to our probes.
func (e *Endpoint) acceptProbes(x *exchange, m *pb.ConsoleMessage) {
	e.mu.Lock()
	defer e.mu.Unlock()
	x.receivedProbe = max(x.receivedProbe, m.Probe)
	x.pacer.acceptAnswer(m.AnsweredProbe)
	e.hasRoom.Broadcast()
	if e.hasNews(x) {
		e.hasMessage.Broadcast()
	}
}

// awaitMessage waits until there is something to send, and returns the message. It returns nil when
// the exchange is over.
func (e *Endpoint) awaitMessage(x *exchange) *pb.ConsoleMessage {
	e.mu.Lock()
	defer e.mu.Unlock()
	for !x.over && !e.closed && !e.hasNews(x) {
		e.hasMessage.Wait()
	}
	if x.over || e.closed {
		return nil
	}
	m := &pb.ConsoleMessage{Offset: max(x.nextFrame, e.firstKept), Consumed: e.consumed, HasEnd: e.hasEnd}
	if x.control != e.control {
		m.Start = e.control.Start
		m.HangUp = e.control.HangUp
		m.Size = e.control.Size
		m.Resumed = e.control.Resumed
		m.Signal = e.control.Signal
		m.Hurry = e.control.Hurry
	}
	if x.nextFrame < e.firstKept {
		x.nextByte = e.totalBytes - int64(e.keptBytes)
	}
	size := 0
	for _, f := range e.kept[m.Offset-e.firstKept:] {
		if !x.pacer.hasRoomAfter(0) || (size > 0 && size+frameCost(f) > messageBytes) {
			break
		}
		m.Frames = append(m.Frames, f)
		size += frameCost(f)
	}
	m.Probe = x.pacer.recordMessage(int64(size))
	if x.answeredProbe != x.receivedProbe {
		m.AnsweredProbe = x.receivedProbe
	}
	x.nextFrame = m.Offset + uint64(len(m.Frames))
	x.nextByte += int64(size)
	x.hasSent = true
	x.acksSent = e.acksDue
	x.toldEnd = e.hasEnd
	x.control = e.control
	x.answeredProbe = x.receivedProbe
	return m
}

func (e *Endpoint) hasNews(x *exchange) bool {
	hasFrames := max(x.nextFrame, e.firstKept) < e.firstKept+uint64(len(e.kept))
	canSendFrame := hasFrames && x.pacer.hasRoomAfter(0)
	if canSendFrame || x.pacer.isProbeDue() || x.answeredProbe != x.receivedProbe {
		return true
	}
	return !x.hasSent || x.acksSent != e.acksDue || x.toldEnd != e.hasEnd || x.control != e.control
}
