package buildlog

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// This file stores the chunks that a worker sends to the leader. A shipment is one worker's stream, and a flow
// is the leader's state for one incomplete log.
//
// The worker's copy of a log is authoritative. After a gap, the leader asks the worker to resend from the end
// of the stored bytes. If the stored log differs from the worker's, or is lost, the leader drops it and asks
// for the whole log, but only once. After that it refuses the log.

// limitSlack is how many bytes a worker may write beyond a log's limit. It leaves room for the
// lines that report the limit and how the attempt ended.
const limitSlack = 64 << 10

// delivery is a log chunk from a worker, with the flow of its log.
type delivery struct {
	*pb.LogChunk
	size  int64 // uncompressed size of the chunk
	flow  *flow
	final *endMarker // size and digest of the whole log; nil unless this is the last chunk
	end   int64      // the log's size in the store after this chunk
}

// storeChunks stores pieces of logs with few writes. An error means that the store is broken, not
// one log, and ends the stream.
func (s *shipment) storeChunks(chunks []*pb.LogChunk) error {
	deliveries := s.admitChunks(chunks)
	pieces := make([]store.Piece, len(deliveries))
	for i, d := range deliveries {
		pieces[i] = store.Piece{Key: d.flow.key, Offset: d.Offset, Data: d.Data, Packed: d.Packed, Voucher: s.voucher}
		if d.final != nil {
			pieces[i].End = &store.End{Bytes: d.final.bytes, Digest: d.final.digest}
			if !d.End.Vouched {
				pieces[i].Voucher = 0
			}
		}
	}

	// A log that starts over is spoilt: its other chunks in this call no longer count.
	var spoilt []*flow
	isSpoilt := func(d delivery) bool { return slices.Contains(spoilt, d.flow) }
	stored := make([]delivery, 0, len(deliveries))
	for i, w := range s.t.Disk.Put(pieces) {
		d := deliveries[i]
		d.end = w.End
		switch err := w.Err; {
		case isSpoilt(d):
		case err != nil && !s.isSourceOf(d.flow): // The worker has a newer stream, which will hit the error itself.
		case errors.Is(err, store.ErrGap), errors.Is(err, store.ErrMismatch) && w.End < d.final.bytes:
			s.requestResend(d.flow, w.End)
		case errors.Is(err, store.ErrComplete), errors.Is(err, store.ErrMismatch), isLogMissing(err):
			spoilt = append(spoilt, d.flow)
			s.startOver(d.flow, err)
		case err != nil:
			s.t.recordWriteResult(err)
			return fmt.Errorf("store %s: %w", logName(d.flow.key), err)
		default:
			s.t.metrics.in.Add(float64(d.size))
			stored = append(stored, d)
		}
	}
	if len(stored) > 0 {
		s.t.recordWriteResult(nil)
	}
	s.recordGrowth(slices.DeleteFunc(stored, isSpoilt))
	return nil
}

// admitChunks finds the flow of each chunk. It skips chunks of logs that were refused before, are
// complete, or now come on a newer stream. It refuses the logs of invalid chunks.
func (s *shipment) admitChunks(chunks []*pb.LogChunk) []delivery {
	admitted := make([]delivery, 0, len(chunks))
	s.t.mu.Lock()
	for _, c := range chunks {
		if f := s.flows[c.Lease]; f != nil {
			f.mergeTimes(c.Times) // Merge the times first, because storing the bytes wakes the readers.
			admitted = append(admitted, delivery{LogChunk: c, flow: f})
		}
	}
	s.t.mu.Unlock()
	now := time.Now()
	refused := func(d *delivery) string {
		d.size = int64(len(d.Data))
		if len(d.Packed) > 0 {
			n, err := logpack.Len(d.Packed)
			if err != nil {
				return err.Error()
			}
			d.size = int64(n)
			d.Data = nil
		}
		if e := d.End; e != nil {
			d.final = &endMarker{bytes: e.Bytes, loss: e.Loss, at: now}
			if copy(d.final.digest[:], e.Sha256) != len(d.final.digest) {
				return fmt.Sprintf("invalid digest of %d bytes", len(e.Sha256))
			}
		}
		return s.overLimit(d)
	}
	left := admitted[:0]
	for _, d := range admitted {
		if why := refused(&d); why != "" {
			s.giveUp(d.flow, "%s", why)
			continue
		}
		left = append(left, d)
	}
	return left
}

// isSourceOf reports whether a log still comes on this stream.
func (s *shipment) isSourceOf(f *flow) bool {
	s.t.mu.Lock()
	defer s.t.mu.Unlock()
	return f.ship == s
}

// requestResend asks the worker to resend a log from end. It asks only once, although all chunks
// that are already in flight hit the same gap.
func (s *shipment) requestResend(f *flow, end int64) {
	s.t.mu.Lock()
	asked := f.gapped
	f.gapped = true
	if end < f.end && f.stage < proposed {
		s.t.restartFlow(f, end) // After a disk failure, the store has discarded the bytes that it could not sync.
	}
	s.t.mu.Unlock()
	if asked {
		return
	}
	s.queueAcks(&pb.LogAck{Lease: f.lease, Want: end, Resend: true})
}

// recordGrowth records the logs' new ends and passes the bytes on. Logs that are now whole are queued
// for a sync; for the others, the worker gets an acknowledgement.
func (s *shipment) recordGrowth(deliveries []delivery) {
	if len(deliveries) == 0 {
		return
	}
	t := s.t
	acks := make([]*pb.LogAck, 0, len(deliveries))
	t.mu.Lock()
	for _, d := range deliveries {
		f := d.flow
		f.gapped = false
		if d.final != nil {
			t.markWhole(f, d.final)
		} else {
			f.end = max(f.end, d.end)
			acks = append(acks, &pb.LogAck{Lease: f.lease, Want: d.end})
		}
		t.cacheChunk(f, d)
		t.queueForPeers(f)
	}
	t.mu.Unlock()
	s.queueAcks(acks...)
}

// startOver drops the copies that differ from the worker's log, and asks the worker to send the log
// from its beginning, since the worker's copy is authoritative. If that has been tried before, it
// gives up on the log.
func (s *shipment) startOver(f *flow, cause error) {
	t := s.t
	t.mu.Lock()
	if f.stage >= proposed {
		t.mu.Unlock()
		return
	}
	again := f.again
	if !again {
		f.again = true
		t.restartFlow(f, 0)
		for i := range f.copies {
			f.copies[i].allowNoError()
		}
	}
	t.mu.Unlock()
	if again {
		s.giveUp(f, "the log does not match its end marker, even after it was sent again: %v", cause)
		return
	}
	t.Logger.Warn("requesting a log again: the copy here differs from the worker's",
		"job", f.key.Job, "attempt", f.key.Attempt, "error", cause)
	if err := t.discardLog(f.key); err != nil {
		s.giveUp(f, "cannot drop the copy that differs: %v", err)
		return
	}
	t.mu.Lock()
	f.gapped = true
	t.queueForPeers(f)
	t.mu.Unlock()
	s.queueAcks(&pb.LogAck{Lease: f.lease, Want: 0, Resend: true})
}

// giveUp refuses the rest of a log. What is stored stays readable, as an incomplete log.
func (s *shipment) giveUp(f *flow, format string, args ...any) {
	s.t.mu.Lock()
	s.t.closeFlow(f, nil)
	s.t.mu.Unlock()
	why := fmt.Sprintf(format, args...)
	s.t.Logger.Warn("log refused", "job", f.key.Job, "attempt", f.key.Attempt, "worker", s.holder.Worker, "pool", s.holder.Pool, "why", why)
	s.refuseLog(f.lease, "%s", why)
}

// overLimit returns why a chunk is refused, or "" if it is within the limit. Workers cut their
// logs themselves, so only a faulty worker exceeds it.
func (s *shipment) overLimit(d *delivery) string {
	f := d.flow
	end := d.Offset + d.size
	if d.Offset < 0 {
		return fmt.Sprintf("invalid offset %d", d.Offset)
	}
	if end <= limitSlack {
		return ""
	}
	limit := f.limit.Load()
	if limit == 0 {
		limit = s.t.limitOf(f.key)
		f.limit.Store(limit)
	}
	if end <= limit+limitSlack {
		return ""
	}
	return fmt.Sprintf("the log is longer than its limit of %d bytes", limit)
}

// limitOf returns the size limit of an attempt's log.
func (s *Service) limitOf(k store.Key) int64 {
	pool := new(fsm.Pool)
	blob := []byte(nil)
	s.Store.View(func(st *fsm.State) {
		j, err := st.Job(fsm.JobID(k.Job))
		if err != nil {
			return
		}
		blob = j.Spec
		if p, ok := st.Pool(j.Pool); ok {
			pool = p
		}
	})
	var spec pb.JobSpec
	if proto.Unmarshal(blob, &spec) == nil && spec.LogLimitBytes > 0 {
		return spec.LogLimitBytes
	}
	return pool.Limits().LogLimitBytes
}
