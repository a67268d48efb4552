package disk

import (
	"fmt"

	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// Complete implements [store.Store].
func (s *Store) Complete(k store.Key, bytes int64, digest store.Digest) error {
	if err := s.repairIfFailed(); err != nil {
		return fmt.Errorf("complete log %v: %w", k, err)
	}
	sh := s.shardFor(k)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if err := s.completeLog(sh, k, store.End{Bytes: bytes, Digest: digest}, 0); err != nil {
		return fmt.Errorf("complete log %v: %w", k, err)
	}
	return nil
}

func (s *Store) completeLog(sh *shard, k store.Key, as store.End, voucher uint64) error {
	end, complete, err := s.appendPosition(k)
	if err != nil {
		return err
	}
	if end != as.Bytes {
		return fmt.Errorf("%w: expected %d bytes, have %d", store.ErrMismatch, as.Bytes, end)
	}
	if voucher == 0 || complete || sh.digests[k].voucher != voucher {
		have, err := s.digestOf(sh, k, end, complete)
		if err != nil {
			return err
		}
		if have != as.Digest {
			return fmt.Errorf("%w: expected %v, have %v", store.ErrMismatch, as.Digest, have)
		}
	}
	if complete {
		return nil
	}
	gen := s.generationFor(k)
	at, err := s.writer.writeFrames(completionFrame(k, gen, as.Bytes, &as.Digest))
	if err != nil {
		return err
	}
	delete(sh.digests, k)
	s.mu.Lock()
	s.indexCompletion(k, gen, at)
	s.mu.Unlock()
	s.watchers.wakeKey(k)
	return nil
}

func completionFrame(k store.Key, gen uint64, bytes int64, digest *store.Digest) frame {
	return frame{record{kind: kindComplete, key: k, gen: gen, off: bytes}, digest[:]}
}

// indexCompletion adds a completion record to the index. Store.mu is held.
func (s *Store) indexCompletion(k store.Key, gen uint64, at place) {
	e := s.ix.logs[k]
	if e == nil { // an empty log
		e = &entry{gen: gen}
		s.ix.logs[k] = e
	} else {
		s.ix.incomplete--
	}
	e.completion = at
	s.ix.adjustLiveBytes(at, s.ix.completionSize())
}

// Digest implements [store.Store].
func (s *Store) Digest(k store.Key) (int64, store.Digest, error) {
	sh := s.shardFor(k)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	info, ok := s.Stat(k)
	var d store.Digest
	err := store.ErrNotFound
	switch {
	case ok && info.Expired:
		err = store.ErrExpired
	case ok:
		d, err = s.digestOf(sh, k, info.Size, info.Complete)
	}
	if err != nil {
		return 0, d, fmt.Errorf("digest of log %v: %w", k, err)
	}
	return info.Size, d, nil
}

// digestOf returns the digest of a log of this size. For a complete log it reads the completion
// record.
func (s *Store) digestOf(sh *shard, k store.Key, size int64, complete bool) (d store.Digest, err error) {
	if !complete {
		h, err := s.runningDigest(sh, k, size)
		if err == nil {
			h.Sum(d[:0])
		}
		return d, err
	}
	l, err := s.locateCompletion(k)
	if err != nil {
		return d, err
	}
	defer l.seg.release()
	data, err := s.readRecord(l)
	copy(d[:], data)
	return d, err
}
