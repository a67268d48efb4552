package disk

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"sync"

	"github.com/weirbuild/weir/scheduler/logstore"
)

const shardCount = 64

// maxLog is the longest possible log, since records have only so many bits for an offset.
const maxLog = 1<<plainShift - 1

var errOffset = errors.New("an offset that is negative, or beyond a terabyte")

// shard locks the logs that may change only one at a time. Logs in different shards are hashed
// in parallel.
type shard struct {
	mu      sync.Mutex
	running map[logstore.Key]running // unsealed logs
}

// running is what is known of an unsealed log's bytes: their digest so far, or who vouches for
// all of them.
type running struct {
	digest  hash.Hash
	voucher uint64
}

func (sh *shard) keep(k logstore.Key, r running) {
	if sh.running == nil {
		sh.running = map[logstore.Key]running{}
	}
	sh.running[k] = r
}

func (s *Store) shard(k logstore.Key) *shard {
	return &s.shards[shardOf(k)]
}

func shardOf(k logstore.Key) int { return int((k.Job*0x9e3779b97f4a7c15 + uint64(k.Attempt)) >> 58) }

// Append implements [logstore.Store].
func (s *Store) Append(k logstore.Key, offset int64, data []byte) (int64, error) {
	if err := s.ready(); err != nil {
		return 0, fmt.Errorf("append to log %v: %w", k, err)
	}
	sh := s.shard(k)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	end, err := s.append(sh, k, offset, data)
	if err != nil {
		return end, fmt.Errorf("append to log %v at %d: %w", k, offset, err)
	}
	return end, nil
}

func (s *Store) append(sh *shard, k logstore.Key, offset int64, data []byte) (int64, error) {
	end, sealed, err := s.appendable(k)
	switch {
	case err != nil:
		return end, err
	case offset < 0 || offset+int64(len(data)) > maxLog:
		return end, errOffset
	case offset > end:
		return end, logstore.ErrGap
	case offset+int64(len(data)) <= end:
		return end, nil
	case sealed:
		return end, logstore.ErrSealed
	}
	data = data[end-offset:]
	digest, err := s.digest(sh, k, end)
	if err != nil {
		return end, err
	}
	defer s.watchers.wake(k)
	for len(data) > 0 {
		n := min(len(data), maxBatch)
		if err := s.appendBatch(k, end, data[:n]); err != nil {
			return end, err
		}
		digest.Write(data[:n])
		sh.keep(k, running{digest: digest})
		end, data = end+int64(n), data[n:]
	}
	return end, nil
}

// appendable returns a log's end, which is 0 for a new log.
func (s *Store) appendable(k logstore.Key) (end int64, sealed bool, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.ix.appendable(k)
}

// appendBatch writes bytes at the end of a log.
func (s *Store) appendBatch(k logstore.Key, end int64, data []byte) error {
	gen := s.generation(k)
	frames := dataFrames(nil, record{kind: kindData, key: k, gen: gen, off: end}, data)
	at, err := s.writer.write(frames...)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enter(k, gen, frames, at)
	return nil
}

// dataFrames splits data into frames, beginning at r's offset, and appends them to frames.
func dataFrames(frames []frame, r record, data []byte) []frame {
	for len(data) > 0 {
		n := min(len(data), maxData)
		frames = append(frames, frame{r, data[:n]})
		r.off, data = r.off+int64(n), data[n:]
	}
	return frames
}

// enter adds written records of a log to the index, the first at a place, and returns the place
// after them. Store.mu is held.
func (s *Store) enter(k logstore.Key, gen uint64, frames []frame, at place) place {
	e := s.ix.logs[k]
	if e == nil {
		e = &entry{gen: gen}
		s.ix.logs[k] = e
		s.ix.unsealed++
	}
	s.ix.touch(k, e.size)
	for _, f := range frames {
		e.add(pieceOf(f.record, at))
		e.size += int64(f.bytes())
		s.ix.need(at, f.size())
		s.metrics.appended(int(f.bytes()))
		at.pos += uint32(f.size())
	}
	return at
}

// generation returns a log's generation. A new log gets a new one.
func (s *Store) generation(k logstore.Key) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ix.generation(k)
}

// digest returns the running digest of an unsealed log of this size. It computes it from the
// stored bytes after a restart, or if a voucher left before the end.
func (s *Store) digest(sh *shard, k logstore.Key, size int64) (hash.Hash, error) {
	if h := sh.running[k].digest; h != nil {
		return h, nil
	}
	h := sha256.New()
	buf := make([]byte, min(size, 4*maxData))
	for off := int64(0); off < size; {
		n, err := s.readAt(k, buf[:min(int64(len(buf)), size-off)], off)
		if err != nil {
			return nil, err
		}
		h.Write(buf[:n])
		off += int64(n)
	}
	if size > 0 {
		sh.keep(k, running{digest: h})
	}
	return h, nil
}
