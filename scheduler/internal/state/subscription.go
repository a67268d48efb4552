package state

import (
	"slices"
	"sync"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/syncs"
)

// maxPending is how many events may wait for a subscriber. If there are more, all are dropped, and
// Take reports the loss.
const maxPending = 1 << 17

// Subscription receives the events that this node applies after Subscribe, in order.
type Subscription struct {
	all      *subscriptions
	kinds    [1 << 8]bool
	wake     chan struct{}
	reusable [][]fsm.Event // an empty slice that the next Take reuses as pending

	// Guarded by all.mu.
	pending [][]fsm.Event // batches with at least one subscribed event; Take filters out the rest
	count   int           // number of subscribed events in pending
	lost    bool
}

// subscriptions are all subscriptions to a store.
type subscriptions struct {
	mu   sync.Mutex
	list []*Subscription
}

// Subscribe returns a subscription to events of the given kinds, or to all events. The caller must
// close it.
func (s *Store) Subscribe(kinds ...fsm.EventKind) *Subscription {
	sub := &Subscription{all: &s.subs, wake: make(chan struct{}, 1)}
	for k := range sub.kinds {
		sub.kinds[k] = len(kinds) == 0 || slices.Contains(kinds, fsm.EventKind(k))
	}
	s.subs.mu.Lock()
	defer s.subs.mu.Unlock()
	s.subs.list = append(s.subs.list, sub)
	return sub
}

// Ready receives a value when there are events to Take.
func (s *Subscription) Ready() <-chan struct{} { return s.wake }

// Take returns the events since the last call. It reuses buf, which may be the slice that an earlier
// call returned. If lost is set, events are missing: the caller must call Reset within a View, and read
// the state there. Only one goroutine may call Take.
func (s *Subscription) Take(buf []fsm.Event) (events []fsm.Event, lost bool) {
	clear(buf)
	s.all.mu.Lock()
	pending := s.pending
	s.pending = s.reusable
	s.count = 0
	lost = s.lost
	s.lost = false
	s.all.mu.Unlock()
	events = buf[:0]
	for _, some := range pending { // No lock is needed, because the batches are immutable.
		for i := range some {
			if s.kinds[some[i].Kind] {
				events = append(events, some[i])
			}
		}
	}
	clear(pending)
	s.reusable = pending[:0]
	return events, lost
}

// Reset drops all waiting events. If it is called within a View, the next events are exactly those
// that the state in the View does not contain.
func (s *Subscription) Reset() {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	s.pending = nil
	s.count = 0
	s.lost = false
}

// Close ends the subscription.
func (s *Subscription) Close() {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	s.all.list = slices.DeleteFunc(s.all.list, func(o *Subscription) bool { return o == s })
}

// publishEvents gives events to all subscribers. It never waits.
func (all *subscriptions) publishEvents(pieces [][]fsm.Event) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.list {
		for _, events := range pieces {
			s.queueEvents(events)
		}
		if s.count > 0 || s.lost {
			syncs.Wake(s.wake)
		}
	}
}

// markAllLost tells all subscribers that they have missed events.
func (all *subscriptions) markAllLost() {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, s := range all.list {
		s.pending = nil
		s.count = 0
		s.lost = true
		syncs.Wake(s.wake)
	}
}

func (s *Subscription) queueEvents(events []fsm.Event) {
	if s.lost {
		return // drop events until Take has reported the loss
	}
	wanted := 0
	for i := range events {
		if s.kinds[events[i].Kind] {
			wanted++
		}
	}
	if wanted == 0 {
		return
	}
	s.pending = append(s.pending, events)
	s.count += wanted
	if s.count > maxPending {
		s.pending = nil
		s.count = 0
		s.lost = true
	}
}
