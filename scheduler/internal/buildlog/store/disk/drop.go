package disk

import (
	"fmt"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// Drop implements [store.Store].
func (s *Store) Drop(keys ...store.Key) error {
	if err := s.repairIfFailed(); err != nil {
		return fmt.Errorf("drop logs: %w", err)
	}
	defer syncs.Wake(s.work)
	for _, k := range keys {
		if err := s.dropLog(k); err != nil {
			return fmt.Errorf("drop log %v: %w", k, err)
		}
		s.watchers.wakeKey(k)
	}
	return nil
}

func (s *Store) dropLog(k store.Key) error {
	sh := s.shardFor(k)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	gen, ok := s.lastGeneration(k)
	if !ok {
		return nil
	}
	at, err := s.writer.writeFrames(frame{record: record{kind: kindDrop, key: k, gen: gen}})
	if err != nil {
		return err
	}
	delete(sh.digests, k)
	s.mu.Lock()
	defer s.mu.Unlock()
	t := tombstone{key: k, gen: gen, pos: at.pos}
	if e := s.ix.logs[k]; e != nil {
		t.lo, t.hi = s.ix.removeLog(k, e)
	}
	if x, ok := s.ix.expired[k]; ok {
		s.ix.adjustLiveBytes(x.at, -headerSize)
		t.lo, t.hi = widenRange(t.lo, t.hi, x.lo)
		t.lo, t.hi = widenRange(t.lo, t.hi, x.hi)
		t.lo, t.hi = widenRange(t.lo, t.hi, x.at.seg)
		delete(s.ix.expired, k)
	}
	s.ix.addTombstone(t, at.seg, s.copying)
	return nil
}

func (s *Store) lastGeneration(k store.Key) (uint64, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if e := s.ix.logs[k]; e != nil {
		return e.gen, true
	}
	x, ok := s.ix.expired[k]
	return x.gen, ok
}
