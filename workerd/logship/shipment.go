package logship

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/spool"
)

// On each stream, a log goes through these steps:
//
//  1. The worker offers the log, and the leader answers with the offset that it wants. A log that began during
//     this stream does not wait for that answer, and is sent from 0.
//  2. The worker sends chunks, the last with the log's length and digest. The leader acknowledges what it has
//     stored, or asks for a resend from an offset. logWindow limits the unacknowledged bytes of one log, and
//     WindowBytes those of the stream.
//  3. The leader says that the log is sealed (complete) or refused, and the worker deletes it from the spool.
//
// If this stream has carried the whole log, and the bytes read from the spool match those written, the worker
// vouches for the digest. The leader then need not compute it.

// shipment is the state of one stream.
type shipment struct {
	spool      *spool.Spool
	logger     hclog.Logger
	metrics    *metrics
	redirected func(*pb.Redirect)
	wake       chan struct{} // signalled when acks open the window or give an offset
	result     streamResult  // written by receiveLoop, read after it has returned

	mu       sync.Mutex
	logs     map[uint64]*logState
	offers   []*logState // logs that have not been offered to the leader yet
	ready    []*logState // logs with data to send, in round-robin order
	inFlight int64       // bytes sent and not acknowledged
	page     [ChunkBytes]byte
}

// logState is the state of one log on this stream.
type logState struct {
	log         *spool.Log
	offered     bool  // the offer is in a message, so chunks may follow
	offsetKnown bool  // the offset to send from is known
	acked       int64 // offset up to which the leader has stored the log
	next        int64 // offset of the next byte to send
	endSent     bool
	timesSent   bool // the leader has been sent all time marks once, and only needs new ones
	queued      bool // the log is in shipment.ready

	crc      uint32 // CRC-32C of the first crcBytes bytes, as sent
	crcBytes int64
}

func newShipment(cfg Config, m *metrics) *shipment {
	return &shipment{
		spool: cfg.Spool, logger: cfg.Logger, metrics: m, redirected: cfg.Redirected,
		wake: make(chan struct{}, 1),
		logs: make(map[uint64]*logState),
	}
}

// offerAllLogs offers every log in the spool. A log is sent once the leader has said how much of
// it is already there.
func (s *shipment) offerAllLogs() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.spool.TakeChanged() // discard the changes: Pending returns those logs too
	for _, l := range s.spool.Pending() {
		s.trackLog(l, false)
	}
}

func (s *shipment) trackLog(l *spool.Log, placed bool) *logState {
	p := &logState{log: l, offsetKnown: placed}
	s.logs[l.ID().Lease] = p
	s.offers = append(s.offers, p)
	return p
}

// nextMessage returns the next message, or nil if there is nothing to send. full means that more
// is waiting.
func (s *shipment) nextMessage() (up *pb.LogUp, full bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.spool.TakeChanged() {
		s.handleChangedLog(l)
	}
	up = new(pb.LogUp)
	s.appendOffers(up)
	total := s.appendChunks(up)
	if len(up.Offers) == 0 && len(up.Chunks) == 0 {
		return nil, false
	}
	s.metrics.sent.Add(float64(total))
	return up, total >= messageBytes || len(up.Offers)+len(up.Chunks) >= maxMessageParts
}

// handleChangedLog queues a log that grew or ended. No node can know a log that began during this
// stream, so it is sent from the start, without waiting.
func (s *shipment) handleChangedLog(l *spool.Log) {
	p := s.logs[l.ID().Lease]
	if p == nil || p.log != l {
		if current, ok := s.spool.Get(l.ID().Lease); !ok || current != l {
			return // the log was dropped meanwhile
		}
		p = s.trackLog(l, true)
	}
	s.enqueueIfReady(p)
}

func (s *shipment) appendOffers(up *pb.LogUp) {
	n := min(len(s.offers), maxMessageParts)
	for _, p := range s.offers[:n] {
		id := p.log.ID()
		up.Offers = append(up.Offers, &pb.LogOffer{Lease: id.Lease, Job: id.Job, Attempt: id.Attempt})
		p.offered = true
		s.enqueueIfReady(p)
	}
	s.offers = s.offers[n:]
	if len(s.offers) == 0 {
		s.offers = nil
	} else {
		syncs.Wake(s.wake)
	}
}

// appendChunks adds a chunk of each ready log in turn, until the message or the window is full.
func (s *shipment) appendChunks(up *pb.LogUp) (total int64) {
	hasRoom := func() bool {
		return total < messageBytes && len(up.Chunks) < maxMessageParts && s.inFlight < WindowBytes
	}
	for len(s.ready) > 0 && hasRoom() {
		p := s.ready[0]
		s.ready[0] = nil
		s.ready = s.ready[1:]
		p.queued = false
		if !p.offsetKnown {
			continue // the leader has refused the log meanwhile
		}
		c, n := s.nextChunk(p)
		if c == nil {
			continue
		}
		up.Chunks = append(up.Chunks, c)
		total += n
		s.enqueueIfReady(p)
	}
	return total
}

// nextChunk returns the next piece of a log and counts its n bytes as sent.
func (s *shipment) nextChunk(p *logState) (_ *pb.LogChunk, n int64) {
	end, ended := p.log.End() // read End before the size, so that the size is final if ended is set
	c := &pb.LogChunk{Lease: p.log.ID().Lease, Offset: p.next}
	n, err := s.readChunk(p, c)
	if err != nil {
		s.logger.Error("could not read spooled log: it is not sent", "error", err)
		return nil, 0
	}
	p.next += n
	s.inFlight += n
	if ended && p.next >= end.Bytes && !p.endSent {
		c.End = &pb.LogEnd{Bytes: end.Bytes, Sha256: end.SHA256[:], Vouched: p.canVouch(end), Loss: p.log.Loss()}
		p.endSent = true
	}
	c.Times = p.timesFor(c, n)
	if n == 0 && c.End == nil && c.Times == nil {
		return nil, 0
	}
	return c, n
}

// timesFor returns the time marks to send with a chunk of n bytes. The first chunk on a stream
// carries all marks, because a new leader has none. The last chunk does too, because the cluster
// keeps its marks.
func (l *logState) timesFor(c *pb.LogChunk, n int64) []byte {
	marks := l.log.Marks()
	if l.timesSent && c.End == nil {
		marks = marks.Covering(c.Offset, n)
	}
	l.timesSent = true
	return marks.Encode()
}

// canVouch reports whether this stream sent the whole log, and read from disk exactly what
// was written.
func (l *logState) canVouch(end spool.End) bool {
	crc, ok := l.log.Checksum()
	return ok && l.crcBytes == end.Bytes && l.crc == crc
}

// readChunk fills the chunk with the log's bytes at its offset.
func (s *shipment) readChunk(p *logState, c *pb.LogChunk) (n int64, err error) {
	n = min(p.log.Size()-c.Offset, ChunkBytes)
	if n <= 0 {
		return 0, nil
	}
	data := s.page[:]
	if n < logpack.MinBytes {
		data = make([]byte, n)
	}
	got, err := p.log.ReadAt(data[:n], c.Offset)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	data = data[:got]
	if c.Offset == p.crcBytes {
		p.crc = crc32.Update(p.crc, castagnoli, data)
		p.crcBytes += int64(got)
	}
	c.Packed = logpack.Pack(data)
	if c.Packed == nil {
		c.Data = data
		if n >= logpack.MinBytes {
			c.Data = bytes.Clone(data)
		}
	}
	return int64(got), nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// enqueueIfReady gives the log a turn if it has something to send and its window is open.
func (s *shipment) enqueueIfReady(p *logState) {
	isWindowOpen := p.offered && p.offsetKnown && p.next-p.acked < logWindow
	if p.queued || !isWindowOpen {
		return
	}
	if p.hasUnsent() {
		p.queued = true
		s.ready = append(s.ready, p)
	}
}

// hasUnsent reports whether the log has bytes, an end or times that were not sent yet.
func (l *logState) hasUnsent() bool {
	_, ended := l.log.End()
	if l.log.Size() > l.next {
		return true
	}
	if ended && !l.endSent {
		return true
	}
	return !l.timesSent && len(l.log.Marks()) > 0
}

// applyAcks applies acknowledgements and returns the leases whose logs can be deleted.
func (s *shipment) applyAcks(acks []*pb.LogAck) (drop []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.result = max(s.result, nothingStored)
	for _, a := range acks {
		p := s.logs[a.Lease]
		if p == nil {
			continue
		}
		if a.Sealed || a.Refused {
			s.result = madeProgress
			s.removeLog(p, a)
			drop = append(drop, a.Lease)
			continue
		}
		s.updateOffset(p, a)
		s.enqueueIfReady(p)
	}
	syncs.Wake(s.wake)
	return drop
}

func (s *shipment) removeLog(p *logState, a *pb.LogAck) {
	s.inFlight -= p.next - p.acked
	p.acked = p.next
	p.offsetKnown = false
	delete(s.logs, a.Lease)
	if a.Sealed {
		s.metrics.completed.Inc()
		return
	}
	s.metrics.refused.Inc()
	s.logger.Warn("leader refused a job log: it was dropped", "job", p.log.ID().Job,
		"attempt", p.log.ID().Attempt, "lease", a.Lease, "why", a.Why)
}

// updateOffset sets the offset that the leader asks for, or records progress.
func (s *shipment) updateOffset(p *logState, a *pb.LogAck) {
	want := min(a.Want, p.log.Size())
	if !p.offsetKnown || a.Resend {
		s.inFlight -= p.next - p.acked
		p.offsetKnown = true
		p.endSent = false
		p.timesSent = false
		p.acked = want
		p.next = want
		p.crc = 0
		p.crcBytes = 0
		return
	}
	if want <= p.acked {
		return
	}
	s.result = madeProgress
	s.inFlight -= min(want, p.next) - p.acked
	if want > p.next { // The leader has these bytes from elsewhere, so this stream cannot vouch for the whole log.
		p.crc = 0
		p.crcBytes = 0
	}
	p.acked = want
	p.next = max(want, p.next)
}
