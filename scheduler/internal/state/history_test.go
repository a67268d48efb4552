package state

import (
	"errors"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
)

func entryEvents(events ...int) (pieces [][]fsm.Event) {
	for _, n := range events {
		pieces = append(pieces, make([]fsm.Event, n))
	}
	return pieces
}

// A reader that resumes from each returned position gets every event once, whatever its batch size. A
// reader that is too slow is told where to restart.
func TestHistory(t *testing.T) {
	h, st := newHistory(), fsm.New()
	_, at, wait, err := h.readEvents(Position{Index: 1}, 10)
	if err != nil || wait == nil || at != (Position{Index: 1}) {
		t.Fatalf("of an empty history: %v, %v, %v", at, wait, err)
	}
	h.addEntry(5, entryEvents(2, 3), st)
	select {
	case <-wait:
	default:
		t.Error("the reader was not woken")
	}
	h.addEntry(6, entryEvents(), st)
	h.addEntry(9, entryEvents(4), st)
	for limit := 1; limit < 11; limit++ {
		at, got := Position{Index: 1}, []AppliedEvent(nil)
		for {
			found, next, wait, err := h.readEvents(at, limit)
			testenv.Must(t, err)
			got, at = append(got, found...), next
			if wait != nil {
				break
			}
		}
		if len(got) != 9 || got[4].Index != 5 || got[4].Position != 4 || got[5].Index != 9 || got[5].Position != 0 || at != (Position{Index: 10}) {
			t.Errorf("%d at a time: %v, then at %v", limit, got, at)
		}
	}
	if found, _, _, _ := h.readEvents(Position{5, 3}, 10); len(found) != 6 || found[0].Position != 3 {
		t.Errorf("from the middle of an entry: %v", found)
	}

	for i := range uint64(maxHistory/4 + 10) {
		h.addEntry(10+i, entryEvents(4), st)
	}
	_, _, _, err = h.readEvents(Position{Index: 5}, 10)
	gone, ok := errors.AsType[*GoneError](err)
	if !ok || gone.First != 20 {
		t.Fatalf("of what is too old: %v", err)
	}
	if found, _, _, err := h.readEvents(Position{Index: gone.First}, 1); err != nil || found[0].Index != gone.First {
		t.Errorf("from where it said: %v, %v", found, err)
	}
	if h.events > maxHistory {
		t.Errorf("%d events are kept", h.events)
	}
	h.resetAt(90_000)
	_, _, _, err = h.readEvents(Position{Index: 90_000}, 1)
	if gone, ok := errors.AsType[*GoneError](err); !ok || gone.First != 90_001 {
		t.Errorf("before a snapshot: %v", err)
	}
}
