package api

import (
	"context"
	"sync"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/scheduler/internal/state"
)

// refreshInterval is how often the watcher of a waiting job is told its place in the queue.
const refreshInterval = time.Second

// runWatches passes events on to the watchers until ctx ends.
func (s *jobService) runWatches(ctx context.Context) error {
	sub := s.Store.Subscribe()
	defer sub.Close()
	var parts sync.WaitGroup
	defer parts.Wait()
	parts.Go(func() { s.watches.followEvents(ctx, sub) })
	parts.Go(func() { s.watches.refreshWaitingWatchers(ctx) })
	return nil
}

func (w *watches) followEvents(ctx context.Context, sub *state.Subscription) {
	var events []fsm.Event
	for {
		select {
		case <-sub.Ready():
		case <-ctx.Done():
			return
		}
		var lost bool
		events, lost = sub.Take(events)
		if lost {
			w.handleLostEvents()
		}
		w.dispatchEvents(events)
	}
}

// refreshWaitingWatchers wakes the watchers of waiting jobs once a second. It sleeps while there are none.
func (w *watches) refreshWaitingWatchers(ctx context.Context) {
	for {
		select {
		case <-w.some:
		case <-ctx.Done():
			return
		}
		w.refreshWhileWaiting(ctx)
	}
}

// refreshWhileWaiting wakes the watchers of waiting jobs every refreshInterval, until there are
// none.
func (w *watches) refreshWhileWaiting(ctx context.Context) {
	tick := time.Tick(refreshInterval)
	for {
		select {
		case <-tick:
			if !w.wakeWaitingWatchers() {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}
