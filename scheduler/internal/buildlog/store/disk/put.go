package disk

import (
	"crypto/sha256"
	"fmt"
	"sync"

	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// A piece must continue its log. Bytes that the log already has are ignored, so a sender may repeat or
// overlap pieces. A piece that would leave a gap, or that adds to a complete log, is refused.
//
// A log is completed only if its SHA-256 digest matches. Usually the store hashes the bytes as they
// arrive. A sender that checks the digest itself puts a voucher, a number other than 0 that identifies
// this sender, on its pieces. If one voucher has sent the whole log, the store trusts that check. It
// then neither hashes the pieces, nor unpacks those that it stores packed.

// Put implements [store.Store]. Pieces of different logs share one write where they can.
func (s *Store) Put(pieces []store.Piece) []store.Written {
	written := make([]store.Written, len(pieces))
	for from := 0; from < len(pieces); {
		b := s.nextBatch(pieces[from:], written[from:])
		b.run()
		from += len(b.puts)
	}
	for i := range written {
		if err := written[i].Err; err != nil {
			written[i].Err = fmt.Errorf("append to log %v at %d: %w", pieces[i].Key, pieces[i].Offset, err)
		}
	}
	return written
}

// batch is a set of pieces of different logs that share a write.
type batch struct {
	store  *Store
	puts   []put
	shards uint64 // a bit mask of the shards that the logs belong to
	frames []frame
}

// put is one piece that is being written.
type put struct {
	*store.Piece   // the request; Piece.End is set if the piece completes its log
	*store.Written // the answer; Written.End is the log's length so far, and Err the piece's error

	gen      uint64  // the log's generation, which tells it from a removed log with the same key
	complete bool    // the log was complete before this piece
	size     int64   // unpacked size of the piece
	added    int64   // how many of its bytes are new
	fresh    []byte  // the new bytes, unless they came only packed
	count    int     // number of frames for the new bytes
	frames   []frame // the frames of the new bytes, once they are written
	whole    bool    // the piece is the whole log, and the next frame is its completion record
}

// seenKeys pools empty sets for nextBatch.
var seenKeys = sync.Pool{New: func() any { return map[store.Key]struct{}{} }}

// nextBatch returns a batch of the leading pieces. It stops before a second piece of the same log,
// or when the batch is full.
func (s *Store) nextBatch(pieces []store.Piece, written []store.Written) *batch {
	b := &batch{store: s, puts: make([]put, 0, len(pieces)), frames: make([]frame, 0, 2*len(pieces))}
	seen := seenKeys.Get().(map[store.Key]struct{})
	defer func() {
		clear(seen)
		seenKeys.Put(seen)
	}()
	size := 0
	for i := range pieces {
		p := put{Piece: &pieces[i], Written: &written[i]}
		_, again := seen[p.Key]
		p.size, p.Err = p.Len()
		size += max(len(p.Data), len(p.Packed))
		if again || (i > 0 && size > maxBatchBytes) {
			break
		}
		seen[p.Key] = struct{}{}
		b.puts = append(b.puts, p)
		b.shards |= 1 << shardIndex(p.Key)
	}
	return b
}

// run writes the batch, and fills in the answer of each piece.
func (b *batch) run() {
	s := b.store
	if err := s.repairIfFailed(); err != nil {
		b.failAll(err)
		return
	}
	for i := range s.shards { // Lock the shards in index order, to avoid a deadlock.
		if b.shards&(1<<i) != 0 {
			s.shards[i].mu.Lock()
			defer s.shards[i].mu.Unlock()
		}
	}
	b.loadLogEnds()
	for i := range b.puts {
		b.prepareFrames(&b.puts[i])
	}
	if len(b.frames) > 0 {
		at, err := s.writer.writeFrames(b.frames...)
		if err != nil {
			b.failAll(err)
			return
		}
		b.indexWritten(at)
	}
	for i := range b.puts {
		b.finishPut(&b.puts[i])
	}
}

// failAll sets the error for all pieces of a write that failed.
func (b *batch) failAll(err error) {
	for i := range b.puts {
		if p := &b.puts[i]; p.Err == nil {
			p.Err = err
		}
	}
}

// loadLogEnds finds the current end of each log.
func (b *batch) loadLogEnds() {
	s := b.store
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range b.puts {
		p := &b.puts[i]
		if p.Err != nil {
			continue
		}
		if p.Written.End, p.complete, p.Err = s.ix.appendPosition(p.Key); p.Err == nil {
			p.gen = s.ix.generationFor(p.Key)
		}
	}
}

// prepareFrames adds the frames for a piece's new bytes to the batch. It adds none for a piece that is
// a repeat or is refused.
func (b *batch) prepareFrames(p *put) {
	end := p.Written.End
	newBytes := p.Offset + p.size - end
	isRepeat := p.Offset >= 0 && p.Offset <= end && newBytes <= 0
	switch {
	case p.Err != nil || isRepeat:
		return
	case p.Offset < 0 || end+newBytes > maxLogBytes:
		p.Err = errOffset
		return
	case p.Offset > end:
		p.Err = store.ErrGap
		return
	case p.complete:
		p.Err = store.ErrComplete
		return
	}

	// The packed form cannot be cut, so it is stored only if all of the piece is new.
	isWorthPacking := len(p.Packed) > 0 && int64(len(p.Packed)) < p.size && p.size <= logpack.MaxBytes
	asPacked := isWorthPacking && end == p.Offset
	isVouchedFor := p.Voucher != 0
	needsPlainBytes := !asPacked || !isVouchedFor // to store them, or to hash them
	data := p.Data
	if data == nil && needsPlainBytes {
		var err error
		if data, err = logpack.Unpack(nil, p.Packed); err != nil {
			p.Err = fmt.Errorf("%w: %w", store.ErrDamaged, err)
			return
		}
	}
	p.added = newBytes
	if data != nil {
		p.fresh = data[p.size-newBytes:]
	}

	r := record{kind: kindData, key: p.Key, gen: p.gen, off: end}
	from := len(b.frames)
	if asPacked {
		r.plain = uint32(newBytes)
		b.frames = append(b.frames, frame{r, p.Packed})
	} else {
		b.frames = dataFrames(b.frames, r, p.fresh)
	}
	p.count = len(b.frames) - from

	// A log that arrives in one piece is completed in the same write.
	e := p.Piece.End
	isWholeLog := e != nil && end == 0 && e.Bytes == newBytes
	if isWholeLog && (isVouchedFor || sha256.Sum256(p.fresh) == e.Digest) {
		p.whole = true
		b.frames = append(b.frames, completionFrame(p.Key, p.gen, e.Bytes, &e.Digest))
	}
}

// indexWritten adds the written frames to the index.
func (b *batch) indexWritten(at place) {
	s := b.store
	i := 0
	s.mu.Lock()
	defer s.mu.Unlock()
	for j := range b.puts {
		p := &b.puts[j]
		if p.count == 0 {
			continue
		}
		p.frames = b.frames[i : i+p.count]
		i += p.count
		at = s.indexFrames(p.Key, p.gen, p.frames, at)
		if p.whole {
			s.indexCompletion(p.Key, p.gen, at)
			at.pos += uint32(s.ix.completionSize())
			i++
		}
	}
}

// finishPut updates the log's running digest, or completes the log if this is its last piece, and
// wakes its watchers.
func (b *batch) finishPut(p *put) {
	s := b.store
	if p.Err != nil {
		return
	}
	sh := s.shardFor(p.Key)
	if len(p.frames) > 0 {
		defer s.watchers.wakeKey(p.Key)
	}
	if len(p.frames) > 0 && !p.whole {
		if p.Err = s.updateDigestState(sh, p); p.Err != nil {
			return
		}
		p.Written.End += p.added
	}
	switch e := p.Piece.End; {
	case p.whole:
		p.Written.End = e.Bytes
	case e != nil:
		p.Err = s.completeLog(sh, p.Key, *e, p.Voucher)
	}
}

// updateDigestState hashes a piece's new bytes, or notes the voucher whose digest will be trusted instead.
func (s *Store) updateDigestState(sh *shard, p *put) error {
	switch {
	case p.Voucher == 0:
		digest, err := s.runningDigest(sh, p.Key, p.Written.End)
		if err != nil {
			return err
		}
		digest.Write(p.fresh)
		sh.setDigestState(p.Key, digestState{digest: digest})
	case p.Written.End == 0:
		sh.setDigestState(p.Key, digestState{voucher: p.Voucher})
	case sh.digests[p.Key].voucher != p.Voucher:
		// The sender has changed, so completing the log must compute the digest from the stored
		// bytes.
		delete(sh.digests, p.Key)
	}
	return nil
}
