package leader

import (
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	// maxOutboxItems is how many items may be queued for one worker. Beyond that, the worker counts
	// as not reading, and its session ends.
	maxOutboxItems = 1 << 15
	// targetMessageBytes is the size at which a message is full. Its last item may exceed it; the largest
	// item is a grant, with its spec and secrets.
	targetMessageBytes = 1 << 20
)

var errSlowWorker = fmt.Errorf("the worker does not read its messages: %w", ErrInterrupted)

// outbox holds the items queued for one worker. Many items share a message. Only the latest heartbeat
// acknowledgement is kept.
type outbox struct {
	sender sender

	mu           sync.Mutex
	welcome      *pb.Welcome // sent first, with only the stops
	probe        *pb.Probe   // sent next, in a message of its own
	heartbeatAck *pb.HeartbeatAck
	grants       []*pb.Grant
	stops        []*pb.Stop
	moves        []uint64
	acks         []*pb.FinishAck
	pruned       []*pb.PrunedHint
	pages        []*pb.PageRequest
	tickets      []string // console tickets
	cleared      []*pb.ClearedCache
	update       *pb.UpdateOrder
	forgotten    bool
	redirect     *pb.Redirect // names the new leader; sent last
}

// updateAndWake changes the outbox under its lock and wakes the sender. It fails if the outbox is
// full.
func (o *outbox) updateAndWake(change func()) error {
	o.mu.Lock()
	change()
	full := len(o.grants)+len(o.stops)+len(o.acks)+len(o.pruned) > maxOutboxItems
	o.mu.Unlock()
	o.sender.wake()
	if full {
		return errSlowWorker
	}
	return nil
}

func (o *outbox) queueWelcome(w *pb.Welcome) error {
	return o.updateAndWake(func() { o.welcome = w })
}

func (o *outbox) queueProbe(nonce uint64) error {
	return o.updateAndWake(func() { o.probe = &pb.Probe{Nonce: nonce} })
}

func (o *outbox) queueHeartbeatAck(ack *pb.HeartbeatAck) error {
	return o.updateAndWake(func() { o.heartbeatAck = ack })
}

func (o *outbox) queueGrant(g *pb.Grant) error {
	return o.updateAndWake(func() { o.grants = append(o.grants, g) })
}

func (o *outbox) queuePageRequest(r *pb.PageRequest) error {
	return o.updateAndWake(func() { o.pages = append(o.pages, r) })
}

func (o *outbox) queueUpdateOrder(boot string) error {
	return o.updateAndWake(func() { o.update = &pb.UpdateOrder{BootId: boot} })
}

func (o *outbox) queueRedirect(to *pb.Redirect) error {
	return o.updateAndWake(func() { o.redirect = to })
}

func (o *outbox) queueStop(s *pb.Stop) error {
	return o.updateAndWake(func() { o.stops = append(o.stops, s) })
}

// queueMoves replaces the moves that have not been sent yet.
func (o *outbox) queueMoves(leases []uint64) error {
	return o.updateAndWake(func() { o.moves = leases })
}

func (o *outbox) queueFinishAck(a *pb.FinishAck) error {
	return o.updateAndWake(func() { o.acks = append(o.acks, a) })
}

func (o *outbox) queuePrunedAck(hints []*pb.PrunedHint) error {
	return o.updateAndWake(func() { o.pruned = append(o.pruned, hints...) })
}

// nextMessage returns the next message, or nil. Grants keep their order.
func (o *outbox) nextMessage() *pb.NodeMessage {
	o.mu.Lock()
	defer o.mu.Unlock()
	room := targetMessageBytes
	if o.welcome != nil {
		m := &pb.NodeMessage{Welcome: o.welcome}
		o.welcome = nil
		// A welcome renews all leases that it does not stop, and the next message may never arrive.
		m.Stops, o.stops = takeWhileRoom(o.stops, &room)
		return m
	}
	if p := o.probe; p != nil {
		o.probe = nil
		return &pb.NodeMessage{Probe: p}
	}
	items := len(o.grants) + len(o.stops) + len(o.moves) + len(o.acks) + len(o.pruned) + len(o.pages) + len(o.tickets) + len(o.cleared)
	hasNews := o.heartbeatAck != nil || o.update != nil || o.forgotten
	if !hasNews && items == 0 {
		return o.takeRedirect()
	}
	m := &pb.NodeMessage{HeartbeatAck: o.heartbeatAck, Update: o.update, Forgotten: o.forgotten}
	o.heartbeatAck = nil
	o.update = nil
	o.forgotten = false
	m.Pages = o.pages
	o.pages = nil
	m.Moves = o.moves
	o.moves = nil
	m.Consoles = o.tickets
	o.tickets = nil
	m.Stops, o.stops = takeWhileRoom(o.stops, &room)
	m.FinishAcks, o.acks = takeWhileRoom(o.acks, &room)
	m.PrunedAcks, o.pruned = takeWhileRoom(o.pruned, &room)
	m.Grants, o.grants = takeWhileRoom(o.grants, &room)
	m.Cleared, o.cleared = takeWhileRoom(o.cleared, &room)
	return m
}

// takeRedirect returns the redirect, after which nothing else is sent, or nil.
func (o *outbox) takeRedirect() *pb.NodeMessage {
	if o.redirect == nil {
		return nil
	}
	m := &pb.NodeMessage{Redirect: o.redirect}
	o.redirect = nil
	return m
}

// takeWhileRoom takes items from the front while the message has room. front shares its
// memory with items.
func takeWhileRoom[T proto.Message](items []T, room *int) (front, rest []T) {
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
