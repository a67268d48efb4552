package state

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
)

func eventsOf(kind fsm.EventKind, jobs ...fsm.JobID) [][]fsm.Event {
	var all [][]fsm.Event
	for _, id := range jobs {
		all = append(all, []fsm.Event{{Kind: kind, Job: id}})
	}
	return all
}

func jobsOf(events []fsm.Event) []fsm.JobID {
	var ids []fsm.JobID
	for _, e := range events {
		ids = append(ids, e.Job)
	}
	return ids
}

func TestSubscription(t *testing.T) {
	s := &Store{}
	all, queued := s.Subscribe(), s.Subscribe(fsm.JobQueued)
	s.subs.publishEvents(eventsOf(fsm.JobQueued, 1, 2))
	s.subs.publishEvents(eventsOf(fsm.JobSettled, 1))
	testenv.Receive(t, all.Ready())
	events, lost := all.Take(nil)
	if got := jobsOf(events); lost || !slices.Equal(got, []fsm.JobID{1, 2, 1}) {
		t.Errorf("all: %v, lost %v", got, lost)
	}
	if events, _ := all.Take(events); len(events) != 0 {
		t.Errorf("events came twice: %v", events)
	}
	testenv.Receive(t, queued.Ready())
	if events, _ := queued.Take(nil); !slices.Equal(jobsOf(events), []fsm.JobID{1, 2}) {
		t.Errorf("queued: %v", events)
	}

	all.Close()
	s.subs.publishEvents(eventsOf(fsm.JobQueued, 3))
	if events, _ := all.Take(nil); len(events) != 0 {
		t.Errorf("a closed subscription got %v", events)
	}
	s.subs.publishEvents(eventsOf(fsm.JobQueued, 4))
	queued.Reset()
	s.subs.publishEvents(eventsOf(fsm.JobQueued, 5))
	if events, _ := queued.Take(nil); !slices.Equal(jobsOf(events), []fsm.JobID{5}) {
		t.Errorf("after a reset: %v", events)
	}
}

// A subscriber that falls behind is told so, and then receives later events.
func TestSubscriptionOverflow(t *testing.T) {
	s := &Store{}
	sub := s.Subscribe()
	block := eventsOf(fsm.JobQueued, make([]fsm.JobID, 1<<12)...)
	for range maxPending/len(block) + 1 {
		s.subs.publishEvents(block)
	}
	testenv.Receive(t, sub.Ready())
	if events, lost := sub.Take(nil); !lost || len(events) != 0 {
		t.Errorf("%d events, lost %v", len(events), lost)
	}
	s.subs.publishEvents(eventsOf(fsm.JobQueued, 7))
	if events, lost := sub.Take(nil); lost || !slices.Equal(jobsOf(events), []fsm.JobID{7}) {
		t.Errorf("afterwards: %v, lost %v", jobsOf(events), lost)
	}
	s.subs.markAllLost()
	testenv.Receive(t, sub.Ready())
	if _, lost := sub.Take(nil); !lost {
		t.Error("a replaced state was not told")
	}
}
