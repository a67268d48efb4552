package buildlog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// minYieldInterval is the shortest time between two leadership transfers caused by this node's log
// store. If all disks are full, leadership must not rotate endlessly.
const minYieldInterval = time.Minute

// warnInterval is how often a repeated failure is logged. A full disk may still accept some writes
// in between.
const warnInterval = time.Minute

// trouble tracks a log store that accepts nothing, mostly because its disk is full. A leader
// with such a store may be healthy otherwise, but no log can be completed, even if the other nodes
// have room. So it transfers leadership.
type trouble struct {
	mu      sync.Mutex
	err     error     // nil: the store works as far as is known
	since   time.Time // time of the first failure
	last    time.Time // time of the latest failure
	yielded time.Time
	told    time.Time // when the trouble was last logged
	open    bool      // the trouble was logged, but its end was not yet
}

// recordWriteResult records whether the store accepted a write.
func (s *Service) recordWriteResult(err error) {
	if errors.Is(err, store.ErrClosed) {
		return
	}
	fresh, after := s.trouble.recordResult(err, time.Now())
	if err != nil {
		syncs.Wake(s.failed)
	}
	switch {
	case err == nil && after > 0:
		s.Logger.Info("the log store accepts logs again", "after", after.Round(time.Millisecond))
	case err != nil && fresh:
		s.Logger.Warn("the log store rejects all writes; logs wait on their workers", "error", err)
	}
}

// recordResult records the result of a write. fresh means that a new failure should be logged.
// after is set on the first success after a logged failure, and is how long the trouble lasted.
func (t *trouble) recordResult(err error, now time.Time) (fresh bool, after time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	was := t.err
	t.err = err
	if err == nil {
		if was != nil && t.open {
			t.open = false
			after = max(now.Sub(t.since), 1)
		}
		return false, after
	}
	t.last = now
	if was == nil {
		t.since = now
	}
	if t.open || (!t.told.IsZero() && now.Sub(t.told) < warnInterval) {
		return false, 0
	}
	t.told = now
	t.open = true
	return true, 0
}

// NoteRoom tells the service that its full disk has room again. Without this call, an idle node
// would report the full disk until its next write.
func (s *Service) NoteRoom() {
	s.trouble.mu.Lock()
	defer s.trouble.mu.Unlock()
	if errors.Is(s.trouble.err, store.ErrFull) {
		s.trouble.err = nil
		s.trouble.open = false
	}
}

// Trouble returns what is wrong with this node's log store, or "".
func (s *Service) Trouble() string {
	s.trouble.mu.Lock()
	defer s.trouble.mu.Unlock()
	if s.trouble.err == nil {
		return ""
	}
	return fmt.Sprintf("its log store has accepted no logs for %v: %v", time.Since(s.trouble.since).Round(time.Second), s.trouble.err)
}

// shouldYield reports whether the store has been failing long enough to transfer leadership, and still is.
// It returns true at most once per minYieldInterval.
func (t *trouble) shouldYield(now time.Time, after time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.err == nil || now.Sub(t.since) < after || now.Sub(t.last) > after {
		return false
	}
	if !t.yielded.IsZero() && now.Sub(t.yielded) < minYieldInterval {
		return false
	}
	t.yielded = now
	return true
}

// yieldLoop transfers leadership when this node's store accepts nothing and another node may do
// better.
func (t *term) yieldLoop(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-t.failed:
		}
		if others, _ := t.otherVoters(); len(others) == 0 || !t.trouble.shouldYield(time.Now(), t.intervals.yield) {
			continue
		}
		t.Logger.Warn("transferring leadership: this node's log store rejects all writes")
		if err := t.HandOver(ctx); err != nil && ctx.Err() == nil {
			t.Logger.Warn("cannot transfer leadership", "error", err)
		}
	}
}
