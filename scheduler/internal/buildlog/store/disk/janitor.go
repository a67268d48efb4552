package disk

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

const (
	// Run pauses for at least minTidyInterval, and at most maxTidyInterval, between two rounds.
	minTidyInterval = time.Second
	maxTidyInterval = time.Minute

	// completeLogOverhead is the space that a small complete log takes besides its bytes: two
	// record headers, the digest, and two entries in the sidecar.
	completeLogOverhead = 2*headerSize + 32 + 2*sidecarEntry
)

// Run keeps the store within its budget and reclaims space until ctx ends. It logs errors and
// tries again.
func (s *Store) Run(ctx context.Context) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.work:
		case <-timer.C:
		}
		if err := s.Tidy(ctx); err != nil && ctx.Err() == nil {
			s.opts.Logger.Error("could not clean up the log store; trying again", "error", err)
		}
		if retry.Sleep(ctx, minTidyInterval) != nil {
			return nil
		}
		timer.Reset(maxTidyInterval)
	}
}

// Tidy runs one round of Run: it writes the sidecars of closed segments, expires the oldest
// complete logs if the budget is exceeded, and reclaims segments.
func (s *Store) Tidy(ctx context.Context) error {
	s.tidying.Lock()
	defer s.tidying.Unlock()
	if err := s.repairIfFailed(); err != nil {
		return err
	}
	if err := s.writeSidecars(ctx); err != nil {
		return err
	}
	gone, err := s.expireOverBudget(ctx)
	if len(gone) > 0 {
		s.opts.Logger.Info("removed the oldest logs to stay within the log budget", "logs", len(gone))
		if s.opts.OnExpire != nil {
			s.opts.OnExpire(gone)
		}
	}
	if err != nil {
		return err
	}
	return s.reclaimSpace(ctx)
}

// writeSidecars writes the sidecars of segments that are closed and durable.
func (s *Store) writeSidecars(ctx context.Context) error {
	for _, g := range s.closedSegments() {
		size, l, ok := s.needsSidecar(g)
		if !ok || ctx.Err() != nil {
			continue
		}
		n, err := writeSidecar(g, size, l)
		if err != nil {
			return err
		}
		s.writer.mu.Lock()
		g.listing = nil
		s.writer.mu.Unlock()
		s.mu.Lock()
		g.sidecar = n
		s.mu.Unlock()
	}
	return ctx.Err()
}

// needsSidecar reports whether a closed segment is durable and has no sidecar yet. It also returns
// the segment's size and listing.
func (s *Store) needsSidecar(g *segment) (size int64, l *listing, ok bool) {
	s.writer.mu.Lock()
	defer s.writer.mu.Unlock()
	s.mu.RLock()
	defer s.mu.RUnlock()
	return g.size, g.listing, g.sidecar == 0 && g.durable == g.size && !g.gone.Load()
}

// closedSegments returns the closed segments, the oldest first.
func (s *Store) closedSegments() []*segment {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var out []*segment
	for _, g := range s.ix.segs {
		if g.closed {
			out = append(out, g)
		}
	}
	slices.SortFunc(out, func(a, b *segment) int { return cmp.Compare(a.id, b.id) })
	return out
}

// expireOverBudget expires complete logs, the oldest first, until the live bytes are well below the
// budget, so that it rarely has to run.
func (s *Store) expireOverBudget(ctx context.Context) (gone []store.Key, err error) {
	u := s.Usage()
	if u.DiskBytes <= u.BudgetBytes {
		return nil, nil
	}
	excess := u.LiveBytes - (u.BudgetBytes - max(u.BudgetBytes/10, 2*s.opts.SegmentBytes))
	for _, c := range s.completeLogsByAge() {
		if excess <= 0 || ctx.Err() != nil {
			break
		}
		if err := s.expireLog(c.key, c.gen); err != nil {
			return gone, fmt.Errorf("expire log %v: %w", c.key, err)
		}
		excess -= c.size
		gone = append(gone, c.key)
		s.watchers.wakeKey(c.key)
	}
	s.metrics.countExpired(len(gone))
	return gone, ctx.Err()
}

type expiryCandidate struct {
	key  store.Key
	gen  uint64
	size int64
}

// completeLogsByAge returns the complete logs, the oldest first.
func (s *Store) completeLogsByAge() []expiryCandidate {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var all []expiryCandidate
	for k, e := range s.ix.logs {
		if e.isComplete() {
			all = append(all, expiryCandidate{k, e.gen, e.size + completeLogOverhead})
		}
	}
	slices.SortFunc(all, func(a, b expiryCandidate) int { return cmp.Compare(a.gen, b.gen) })
	return all
}

// expireLog removes a complete log and remembers that it has expired.
func (s *Store) expireLog(k store.Key, gen uint64) error {
	sh := s.shardFor(k)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if now, ok := s.lastGeneration(k); !ok || now != gen {
		return nil // dropped meanwhile
	}
	at, err := s.writer.writeFrames(frame{record: record{kind: kindExpire, key: k, gen: gen}})
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	x := expiry{gen: gen, at: at}
	x.lo, x.hi = s.ix.removeLog(k, s.ix.logs[k])
	s.ix.expired[k] = x
	s.ix.adjustLiveBytes(at, headerSize)
	return nil
}
