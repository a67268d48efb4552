package disk

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"sync"

	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

const shardCount = 64

// maxLogBytes is the longest possible log, limited by the bits of a record's offset field.
const maxLogBytes = 1<<plainShift - 1

var errOffset = errors.New("the offset is negative or beyond a terabyte")

// shard serializes changes to a subset of the logs. Logs in different shards are hashed in parallel.
type shard struct {
	mu      sync.Mutex
	digests map[store.Key]digestState // digest state of the shard's incomplete logs
}

// digestState is what an incomplete log's final digest is checked against. It is either the running
// hash of the log's bytes, or the id of the one sender (the voucher) that sent all bytes and whose
// digest is trusted.
type digestState struct {
	digest  hash.Hash
	voucher uint64
}

func (sh *shard) setDigestState(k store.Key, r digestState) {
	if sh.digests == nil {
		sh.digests = map[store.Key]digestState{}
	}
	sh.digests[k] = r
}

func (s *Store) shardFor(k store.Key) *shard {
	return &s.shards[shardIndex(k)]
}

func shardIndex(k store.Key) int { return int((k.Job*0x9e3779b97f4a7c15 + uint64(k.Attempt)) >> 58) }

// Append implements [store.Store].
func (s *Store) Append(k store.Key, offset int64, data []byte) (int64, error) {
	if err := s.repairIfFailed(); err != nil {
		return 0, fmt.Errorf("append to log %v: %w", k, err)
	}
	sh := s.shardFor(k)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	end, err := s.appendLocked(sh, k, offset, data)
	if err != nil {
		return end, fmt.Errorf("append to log %v at %d: %w", k, offset, err)
	}
	return end, nil
}

func (s *Store) appendLocked(sh *shard, k store.Key, offset int64, data []byte) (int64, error) {
	end, complete, err := s.appendPosition(k)
	switch {
	case err != nil:
		return end, err
	case offset < 0 || offset+int64(len(data)) > maxLogBytes:
		return end, errOffset
	case offset > end:
		return end, store.ErrGap
	case offset+int64(len(data)) <= end:
		return end, nil
	case complete:
		return end, store.ErrComplete
	}
	data = data[end-offset:]
	digest, err := s.runningDigest(sh, k, end)
	if err != nil {
		return end, err
	}
	defer s.watchers.wakeKey(k)
	for len(data) > 0 {
		n := min(len(data), maxBatchBytes)
		if err := s.appendBatch(k, end, data[:n]); err != nil {
			return end, err
		}
		digest.Write(data[:n])
		sh.setDigestState(k, digestState{digest: digest})
		end += int64(n)
		data = data[n:]
	}
	return end, nil
}

// appendPosition returns a log's end, which is 0 for a new log.
func (s *Store) appendPosition(k store.Key) (end int64, complete bool, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.ix.appendPosition(k)
}

// appendBatch writes bytes at the end of a log.
func (s *Store) appendBatch(k store.Key, end int64, data []byte) error {
	gen := s.generationFor(k)
	frames := dataFrames(nil, record{kind: kindData, key: k, gen: gen, off: end}, data)
	at, err := s.writer.writeFrames(frames...)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.indexFrames(k, gen, frames, at)
	return nil
}

// dataFrames splits data into frames, beginning at r's offset, and appends them to frames.
func dataFrames(frames []frame, r record, data []byte) []frame {
	for len(data) > 0 {
		n := min(len(data), maxDataBytes)
		frames = append(frames, frame{r, data[:n]})
		r.off += int64(n)
		data = data[n:]
	}
	return frames
}

// indexFrames adds a log's newly written records to the index. at is the place of the first record,
// and the result is the place after the last. Store.mu is held.
func (s *Store) indexFrames(k store.Key, gen uint64, frames []frame, at place) place {
	e := s.ix.logs[k]
	if e == nil {
		e = &entry{gen: gen}
		s.ix.logs[k] = e
		s.ix.incomplete++
	}
	s.ix.markDirty(k, e.size)
	for _, f := range frames {
		e.addPiece(pieceOf(f.record, at))
		e.size += int64(f.logBytes())
		s.ix.adjustLiveBytes(at, f.size())
		s.metrics.countAppended(int(f.logBytes()))
		at.pos += uint32(f.size())
	}
	return at
}

// generationFor returns a log's generation number, and allocates a number for a new log.
func (s *Store) generationFor(k store.Key) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ix.generationFor(k)
}

// runningDigest returns the running hash of an incomplete log that has size bytes. It rebuilds the
// hash from the stored bytes after a restart, or if the sender that vouched for the log stopped
// before the end.
func (s *Store) runningDigest(sh *shard, k store.Key, size int64) (hash.Hash, error) {
	if h := sh.digests[k].digest; h != nil {
		return h, nil
	}
	h := sha256.New()
	buf := make([]byte, min(size, 4*maxDataBytes))
	for off := int64(0); off < size; {
		n, err := s.readAt(k, buf[:min(int64(len(buf)), size-off)], off)
		if err != nil {
			return nil, err
		}
		h.Write(buf[:n])
		off += int64(n)
	}
	if size > 0 {
		sh.setDigestState(k, digestState{digest: h})
	}
	return h, nil
}
