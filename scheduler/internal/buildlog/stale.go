package buildlog

import (
	"context"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// refreshInterval is how often a follower asks the leader for more of a log that has stale readers.
const refreshInterval = 2 * time.Second

// readOwnCopy reads the log of a running attempt from a follower's store. However many readers the log
// has here, the leader sends its bytes once.
func (r *reader) readOwnCopy(ctx context.Context) (done bool, err error) {
	grew, cancel := r.Disk.Watch(r.logKey())
	defer cancel()
	behind := r.refreshCopy(ctx, r.logKey())
	size := r.statLog(r.logKey()).Size
	if err := r.resolveOffset(size, false); err != nil {
		return true, err
	}
	if err := r.sendStored(ctx, size); err != nil && !isLogMissing(err) {
		return true, err
	}
	if _, led := r.Leader(); behind != nil && (led || r.follow) {
		// The refresh failed, perhaps because this node's disk is full.
		return r.readFromLeader(ctx)
	}
	if !r.follow {
		return true, r.sendIncomplete("attempt %d is still running; this is what node %s has of its log", r.attempt, r.nodeName(r.Self))
	}
	r.unservedSince = time.Time{}
	select {
	case <-ctx.Done():
		return true, context.Cause(ctx)
	case <-grew:
	case <-r.wake:
	case <-time.After(pollInterval):
	}
	return false, nil
}

// refreshCopy fetches from the leader the bytes that this node lacks: not every follower is sent a copy.
func (s *Service) refreshCopy(ctx context.Context, k store.Key) error {
	return s.refreshes.runShared(k, func() error {
		leader, ok := s.Leader()
		if !ok || leader.ID == s.Self {
			return raftnode.ErrNotLeader
		}
		// Do not cancel with this reader: other readers share the fetch.
		_, err := s.fetchLog(context.WithoutCancel(ctx), k, leader.ID)
		if status.Code(err) == codes.NotFound { // the build may have written nothing yet
			return nil
		}
		return err
	})
}

// refreshes lets the readers of a log share one refresh at a time, and its result for refreshInterval.
type refreshes struct {
	mu     sync.Mutex
	latest map[store.Key]*refresh
}

type refresh struct {
	result func() error
	ended  time.Time // zero while it runs
}

func (r *refresh) isExpired() bool { return !r.ended.IsZero() && time.Since(r.ended) > refreshInterval }

func (r *refreshes) runShared(k store.Key, fetch func() error) error {
	r.mu.Lock()
	f, ok := r.latest[k]
	if !ok || f.isExpired() {
		maps.DeleteFunc(r.latest, func(_ store.Key, f *refresh) bool { return f.isExpired() })
		f = &refresh{}
		f.result = sync.OnceValue(func() error {
			err := fetch()
			r.mu.Lock()
			defer r.mu.Unlock()
			f.ended = time.Now()
			return err
		})
		r.latest[k] = f
	}
	r.mu.Unlock()
	return f.result()
}
