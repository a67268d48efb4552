package lead

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	// maxOutItems is how many items may wait for one worker. With more, it is not reading.
	maxOutItems = 1 << 15
	// messageBytes closes one message. Its last item may go beyond that: the largest is
	// a grant, with its spec and secrets.
	messageBytes = 1 << 20
)

var errSlow = fmt.Errorf("the worker does not read its messages: %w", ErrInterrupted)

// outbox holds what waits to be sent to one worker. Many events share a message. Of the
// acknowledgements of heartbeats, only the latest is kept.
type outbox struct {
	wake chan struct{}

	mu       sync.Mutex
	greeting *pb.Welcome // sent by itself, before the rest
	question *pb.Probe   // likewise, after it
	beat     *pb.HeartbeatAck
	grants   []*pb.Grant
	stops    []*pb.Stop
	acks     []*pb.FinishAck
	pruned   []*pb.PrunedHint
	pages    []*pb.PageRequest
	update   *pb.UpdateOrder
	next     *pb.Redirect // who leads instead: sent last
}

func newOutbox() *outbox { return &outbox{wake: make(chan struct{}, 1)} }

// put changes the box under its lock, and wakes the sender.
func (o *outbox) put(change func()) error {
	o.mu.Lock()
	change()
	full := len(o.grants)+len(o.stops)+len(o.acks)+len(o.pruned) > maxOutItems
	o.mu.Unlock()
	select {
	case o.wake <- struct{}{}:
	default:
	}
	if full {
		return errSlow
	}
	return nil
}

func (o *outbox) welcome(w *pb.Welcome) error {
	return o.put(func() { o.greeting = w })
}

func (o *outbox) probe(nonce uint64) error {
	return o.put(func() { o.question = &pb.Probe{Nonce: nonce} })
}

func (o *outbox) heartbeat(ack *pb.HeartbeatAck) error {
	return o.put(func() { o.beat = ack })
}

func (o *outbox) grant(g *pb.Grant) error {
	return o.put(func() { o.grants = append(o.grants, g) })
}

func (o *outbox) page(r *pb.PageRequest) error {
	return o.put(func() { o.pages = append(o.pages, r) })
}

func (o *outbox) order(boot string) error {
	return o.put(func() { o.update = &pb.UpdateOrder{BootId: boot} })
}

func (o *outbox) redirect(to *pb.Redirect) error { return o.put(func() { o.next = to }) }

func (o *outbox) stop(s *pb.Stop) error { return o.put(func() { o.stops = append(o.stops, s) }) }

func (o *outbox) finishAck(a *pb.FinishAck) error {
	return o.put(func() { o.acks = append(o.acks, a) })
}

func (o *outbox) prunedAck(hints []*pb.PrunedHint) error {
	return o.put(func() { o.pruned = append(o.pruned, hints...) })
}

// take returns the next message, or nil. Grants keep their order.
func (o *outbox) take() *pb.NodeMessage {
	o.mu.Lock()
	defer o.mu.Unlock()
	if w := o.greeting; w != nil {
		o.greeting = nil
		return &pb.NodeMessage{Welcome: w}
	}
	if p := o.question; p != nil {
		o.question = nil
		return &pb.NodeMessage{Probe: p}
	}
	if o.beat == nil && o.update == nil && len(o.grants)+len(o.stops)+len(o.acks)+len(o.pruned)+len(o.pages) == 0 {
		return o.last()
	}
	m := &pb.NodeMessage{HeartbeatAck: o.beat, Update: o.update}
	o.beat, o.update = nil, nil
	m.Pages, o.pages = o.pages, nil
	room := messageBytes
	m.Stops, o.stops = fit(o.stops, &room)
	m.FinishAcks, o.acks = fit(o.acks, &room)
	m.PrunedAcks, o.pruned = fit(o.pruned, &room)
	m.Grants, o.grants = fit(o.grants, &room)
	return m
}

// last returns the redirect, after which nothing else is sent, or nil.
func (o *outbox) last() *pb.NodeMessage {
	if o.next == nil {
		return nil
	}
	m := &pb.NodeMessage{Redirect: o.next}
	o.next = nil
	return m
}

// fit takes items from the front while the message has room. The message keeps their
// memory.
func fit[T proto.Message](items []T, room *int) (front, rest []T) {
	n := 0
	for n < len(items) && *room > 0 {
		*room -= proto.Size(items[n])
		n++
	}
	if n == len(items) {
		return items, nil
	}
	return items[:n:n], items[n:]
}
