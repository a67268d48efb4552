package buildlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// The leader has one replicator, with one stream, for each peer that gets copies. The replicator takes turns
// among the queued logs, one piece at a time, and does not wait for acknowledgements. If it does not know how
// much of a log the peer has, it first asks with an empty piece. The last piece carries the log's size and
// digest, the "seal", which the peer confirms once the log is on its disk.

// Limits on what is sent to a peer.
const (
	pieceBytes   = 256 << 10
	messageBytes = 1 << 20
	messageParts = 2048
	redialPause  = 100 * time.Millisecond
	redialMax    = 2 * time.Second
	// maxBehind is how many logs may queue for a slow peer. Beyond that, the peer skips the logs
	// that were completed without it.
	maxBehind = 10_000
)

type replicaStream = grpc.BidiStreamingClient[pb.LogReplicas, pb.LogReplicaAcks]

// replicator copies the term's logs to one peer. term.mu guards its fields except id and wake.
type replicator struct {
	t    *term
	id   raftnode.NodeID
	wake chan struct{}

	queue []*flow
	down  time.Time // when the stream was lost; zero while it is connected
}

func newReplicator(t *term, id raftnode.NodeID) *replicator {
	return &replicator{t: t, id: id, wake: make(chan struct{}, 1), down: time.Now()}
}

// isFailing reports whether another node should get the copies, because this peer has been away,
// or has left a request unanswered, for too long. mu is held.
func (r *replicator) isFailing() bool {
	if !r.down.IsZero() {
		return time.Since(r.down) > timelimit.LogReplica.At(r.t.RoundTrip)
	}
	for _, f := range r.t.flows {
		c := f.replicaFor(r)
		if c != nil && c.awaitsAnswer() && time.Since(c.since) > timelimit.LogReplica.At(r.t.RoundTrip) {
			return true
		}
	}
	return false
}

// push queues a flow. mu is held.
func (r *replicator) push(f *flow) {
	r.queue = append(r.queue, f)
	syncs.Wake(r.wake)
}

// start runs the replicator until stop is called. stop waits for it to end.
func (r *replicator) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.run(ctx)
	}()
	return func() { cancel(); <-done }
}

// run opens a stream, and a new one whenever it breaks. It logs at most one failure per warnInterval.
func (r *replicator) run(ctx context.Context) {
	logger := r.t.Logger.With("peer", r.t.nodeName(r.id))
	told := time.Time{}
	wait := redialPause
	for ctx.Err() == nil {
		worked, err := r.runStream(ctx)
		if ctx.Err() != nil {
			return
		}
		if worked {
			wait = redialPause
		}
		if time.Since(told) > warnInterval {
			told = time.Now()
			logger.Warn("cannot copy logs to another node; trying again", "error", err)
		}
		if retry.Sleep(ctx, wait) != nil {
			return
		}
		wait = min(2*wait, redialMax)
	}
}

// runStream runs one stream until it ends. worked reports whether the peer answered.
func (r *replicator) runStream(ctx context.Context) (worked bool, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	peer, err := r.t.nodeClient(r.id)
	if err != nil {
		return false, err
	}
	stream, err := peer.ReplicateLogs(ctx)
	if err != nil {
		return false, fmt.Errorf("open log copies: %w", err)
	}
	if err := stream.Send(&pb.LogReplicas{}); err != nil { // An empty message tests the connection.
		return false, fmt.Errorf("open log copies: %w", recvError(stream, err))
	}
	r.requeueAllFlows()
	defer r.markDown()
	done := make(chan struct{})
	go func() {
		defer close(done)
		worked, err = r.receiveAcks(stream)
		cancel(err)
	}()
	sendErr := r.sendLoop(ctx, stream)
	cancel(sendErr)
	<-done
	if errors.Is(err, context.Canceled) || err == nil {
		err = sendErr
	}
	return worked, err
}

// recvError returns why a stream broke, since Send only returns EOF.
func recvError(stream replicaStream, err error) error {
	if errors.Is(err, io.EOF) {
		if _, why := stream.Recv(); why != nil {
			return why
		}
	}
	return err
}

// requeueAllFlows queues every incomplete log for the peer.
func (r *replicator) requeueAllFlows() {
	t := r.t
	t.mu.Lock()
	defer t.mu.Unlock()
	r.down = time.Time{}
	r.queue = nil
	for _, f := range t.flows {
		c := f.replicaFor(r)
		if c == nil {
			continue
		}
		c.recordNewStream()
		t.queueForPeers(f)
	}
}

func (r *replicator) markDown() {
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	r.down = time.Now()
	r.queue = nil
	for _, f := range r.t.flows {
		if f.eagerPeer == r {
			r.t.clearEagerPeer(f)
		}
	}
}

func (r *replicator) sendLoop(ctx context.Context, stream replicaStream) error {
	for {
		msg := r.nextMessage()
		if msg == nil {
			select {
			case <-ctx.Done():
				return context.Cause(ctx)
			case <-r.wake:
			}
			continue
		}
		if err := stream.Send(msg); err != nil {
			return fmt.Errorf("copy logs: %w", err)
		}
	}
}

// nextMessage returns the next message, or nil if everything is sent.
func (r *replicator) nextMessage() *pb.LogReplicas {
	msg := new(pb.LogReplicas)
	for _, p := range r.nextPieces() {
		needsData := p.n > 0 && p.out.Data == nil && p.out.Packed == nil
		if needsData && !r.readPiece(p) {
			continue // The local copy is gone: the log is starting over, or is damaged and incomplete.
		}
		msg.Logs = append(msg.Logs, p.out)
	}
	if len(msg.Logs) == 0 {
		return nil
	}
	return msg
}

// readPiece reads a piece's bytes from this node's store.
func (r *replicator) readPiece(p piece) bool {
	key := store.Key{Job: p.out.Job, Attempt: p.out.Attempt}
	if packed, n, _ := r.t.Disk.PackedAt(key, p.out.Offset); n == p.n { // ReadAt reports any error
		p.out.Packed = packed
		return true
	}
	data := make([]byte, p.n)
	got, err := r.t.Disk.ReadAt(key, data, p.out.Offset)
	p.out.Packed = logpack.Pack(data)
	if p.out.Packed == nil {
		p.out.Data = data
	}
	return err == nil && got == len(data)
}

type piece struct {
	out *pb.LogReplica
	n   int64 // log bytes in the piece; read from the store if out has no data
}

// nextPieces takes the next pieces from the queued logs, and counts them as sent.
func (r *replicator) nextPieces() (cut []piece) {
	t := r.t
	t.mu.Lock()
	defer t.mu.Unlock()
	var bytes int64
	for len(r.queue) > 0 && bytes < messageBytes && len(cut) < messageParts {
		f := r.queue[0]
		r.queue[0] = nil
		r.queue = r.queue[1:]
		c := f.replicaFor(r)
		if c == nil {
			continue
		}
		c.queued = false
		if !f.hasDataFor(c) || (f.stage == closed && len(r.queue) > maxBehind) {
			continue
		}
		p := r.cutPiece(f, c)
		bytes += p.n
		cut = append(cut, p)
		if f.hasDataFor(c) {
			c.queued = true
			r.queue = append(r.queue, f)
		}
	}
	return cut
}

// cutPiece returns the next piece of one log.
func (r *replicator) cutPiece(f *flow, c *replica) piece {
	out := &pb.LogReplica{Job: f.key.Job, Attempt: f.key.Attempt}
	switch {
	case c.mustDrop:
		c.recordDrop()
		out.Drop = true
		return piece{out: out}
	case !c.isOffsetKnown():
		c.becomeProbing()
		out.Offset = f.end
		out.Sync = true
		return piece{out: out}
	}
	n := int64(0)
	out.Offset = c.sent
	n, out.Packed, out.Data = f.cutAt(c.sent, pieceBytes)
	c.sent += n
	if f.stage >= whole && f.final != nil && c.sent == f.final.bytes {
		c.becomeSealing()
		out.SealBytes = f.final.bytes
		out.SealSha256 = f.final.digest[:]
	}
	return piece{out: out, n: n}
}

// receiveAcks handles the peer's answers.
func (r *replicator) receiveAcks(stream replicaStream) (worked bool, err error) {
	for {
		acks, err := stream.Recv()
		if err != nil {
			return worked, fmt.Errorf("copy logs: %w", err)
		}
		worked = true
		r.t.proposeCompletion(r.handleAcks(acks.Logs))
	}
}

func (r *replicator) handleAcks(acks []*pb.LogReplicaAck) (ready []*flow) {
	t := r.t
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range acks {
		f := t.flows[store.Key{Job: a.Job, Attempt: a.Attempt}]
		if f == nil {
			continue
		}
		c := f.replicaFor(r)
		if c == nil {
			continue
		}
		r.applyAck(f, c, a)
		ready = t.appendIfReplicated(f, ready)
		t.queueForPeers(f)
	}
	return ready
}

// applyAck records one answer.
func (r *replicator) applyAck(f *flow, c *replica, a *pb.LogReplicaAck) {
	switch {
	case a.Error != "":
		c.recordError()
		if c.hasFailed() {
			r.t.Logger.Warn("another node cannot store a log", "peer", r.t.nodeName(r.id), "job", a.Job, "attempt", a.Attempt, "error", a.Error)
		}
	case a.Sealed && c.state >= replicaSealing:
		c.recordSeal(a.Stored == f.final.bytes)
	case a.Gap || !c.isOffsetKnown():
		c.resumeAt(min(a.Stored, f.end))
	}
}
