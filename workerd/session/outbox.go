package session

import (
	"sync"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
)

// maxFinished is how many results go into one message. Even if they are all of the
// largest size, the message stays below the nodes' limit.
const maxFinished = 256

// maxPruned is how many cache hints go into one message.
const maxPruned = 256

// outbox collects outgoing events until the stream is ready, so that many events share one message.
// Between sessions it is closed and discards all events, because the next session begins by sending
// the host's full state.
type outbox struct {
	wake chan struct{} // wakes the sender; has a buffer of 1

	mu       sync.Mutex
	open     bool
	finished []*pb.FinishedAttempt
	started  []uint64
	probes   []uint64
	pages    []*pb.Page
	status   bool
	pruned   bool
	leave    bool
}

func newOutbox() *outbox { return &outbox{wake: make(chan struct{}, 1)} }

// resetAndOpen empties the outbox and opens it for a new session. It queues the worker's status,
// which may have changed since the hello message was sent.
func (o *outbox) resetAndOpen() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.finished = nil
	o.started = nil
	o.probes = nil
	o.pages = nil
	o.status = true
	o.pruned = true
	o.open = true
}

func (o *outbox) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.open = false
}

// put calls add under the lock, unless the outbox is closed, and wakes the sender.
func (o *outbox) put(add func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.open {
		return
	}
	add()
	syncs.Wake(o.wake)
}

// nextMessage returns the next message, or nil if there is nothing to send.
func (o *outbox) nextMessage(host Host) *pb.WorkerMessage {
	o.mu.Lock()
	m := &pb.WorkerMessage{Started: o.started, Leave: o.leave}
	n := min(len(o.finished), maxFinished)
	m.Finished = o.finished[:n:n]
	o.finished = o.finished[n:]
	if len(o.finished) == 0 {
		o.finished = nil
	}
	if len(o.probes) > 0 {
		m.ProbeReply = &pb.ProbeReply{Nonce: o.probes[0]}
		o.probes = o.probes[1:]
	}
	if len(o.pages) > 0 { // pages are large, so send one per message
		m.Pages = o.pages[:1:1]
		o.pages = o.pages[1:]
	}
	status := o.status
	pruned := o.pruned
	o.started = nil
	o.status = false
	o.pruned = false
	o.leave = false
	o.mu.Unlock()
	if status {
		m.Status = host.Status()
	}
	if pruned {
		m.Pruned = host.Pruned(maxPruned)
	}
	hasAttemptNews := n > 0 || m.Started != nil
	hasReplies := m.ProbeReply != nil || m.Pages != nil
	hasWorkerNews := len(m.Pruned) > 0 || status || m.Leave
	if !hasAttemptNews && !hasReplies && !hasWorkerNews {
		return nil
	}
	return m
}
