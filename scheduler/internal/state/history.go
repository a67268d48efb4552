package state

import (
	"fmt"
	"sync"

	"github.com/weirbuild/weir/fsm"
)

// maxHistory is how many events a node remembers.
const maxHistory = 1 << 16

// Position is a place between two events: before event number Skip, counted from 0, of the log entry
// at Index. It is the same place on every node.
type Position struct {
	Index uint64
	Skip  uint32
}

// AppliedEvent is an applied event with its position in the log.
type AppliedEvent struct {
	fsm.Event
	Index    uint64
	Position uint32 // position among the events of its entry
	At       int64  // cluster time, in milliseconds
}

// GoneError means that the node no longer keeps the requested events.
type GoneError struct{ Asked, First uint64 }

// Error includes the index to resume from.
func (e *GoneError) Error() string {
	return fmt.Sprintf("events before index %d are no longer kept, but index %d was requested: "+
		"start from %[1]d, and read the current state for earlier changes", e.First, e.Asked)
}

// AheadError means that the position is beyond the end of the log.
type AheadError struct{ Asked, Next uint64 }

// Error includes the index to resume from.
func (e *AheadError) Error() string {
	return fmt.Sprintf("events from index %d were requested, but the log ends at %d: start from %d", e.Asked, e.Next-1, e.Next)
}

// history contains the latest events that this node has applied. Readers never delay the node: a
// reader that is too slow gets a GoneError.
type history struct {
	mu      sync.Mutex
	memory  []chunk       // backing array; chunks is its tail
	chunks  []chunk       // in order; starts at the first event of an entry
	events  int           // number of events in chunks
	base    uint64        // history has all events from this entry on
	next    uint64        // index after the newest entry
	waiting chan struct{} // closed when there may be new events; nil: no reader waits
}

// chunk is the events of one command.
type chunk struct {
	index    uint64
	position uint32 // position of the first event in its entry
	at       int64
	events   []fsm.Event
}

func newHistory() *history { return &history{base: 1, next: 1} }

// addEntry adds an entry's events. st is the state after the entry.
func (h *history) addEntry(index uint64, pieces [][]fsm.Event, st *fsm.State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	position := uint32(0)
	for _, events := range pieces {
		h.appendChunk(chunk{index, position, st.Now(), withPauseMessages(events, st)})
		h.events += len(events)
		position += uint32(len(events))
	}
	h.next = index + 1
	h.trimOldest()
	if h.waiting != nil && position > 0 {
		close(h.waiting)
		h.waiting = nil
	}
}

// appendChunk appends a chunk to the history. It reuses the memory of trimmed chunks once they make
// up half of h.memory.
func (h *history) appendChunk(c chunk) {
	if len(h.memory) == cap(h.memory) && len(h.chunks) < len(h.memory)/2 {
		n := copy(h.memory, h.chunks)
		clear(h.memory[n:])
		h.memory = h.memory[:n]
	}
	n := len(h.chunks)
	h.memory = append(h.memory, c)
	h.chunks = h.memory[len(h.memory)-n-1:]
}

// trimOldest removes the oldest events beyond maxHistory. It always removes all events of an entry
// together.
func (h *history) trimOldest() {
	gone := 0
	for h.events > maxHistory && gone < len(h.chunks) {
		for index := h.chunks[gone].index; gone < len(h.chunks) && h.chunks[gone].index == index; gone++ {
			h.events -= len(h.chunks[gone].events)
			h.base = index + 1
		}
	}
	clear(h.chunks[:gone])
	h.chunks = h.chunks[gone:]
}

// resetAt empties the history after the state was restored from a snapshot, whose last entry is at
// index.
func (h *history) resetAt(index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.memory = nil
	h.chunks = nil
	h.events = 0
	h.base = index + 1
	h.next = index + 1
	if h.waiting != nil {
		close(h.waiting)
		h.waiting = nil
	}
}

// withPauseMessages returns the events with a message on pool and worker events that says whether
// the pool or worker is paused. Only the state knows that.
func withPauseMessages(events []fsm.Event, st *fsm.State) []fsm.Event {
	own := events
	for i := range events {
		var pause *fsm.Pause
		switch e := &events[i]; e.Kind {
		case fsm.WorkerPaused:
			w, _ := st.Worker(e.Pool, e.Worker)
			if w != nil {
				pause = w.Pause
			}
		case fsm.PoolChanged:
			p, _ := st.Pool(e.Pool)
			if p == nil || p.Pause == nil {
				continue
			}
			pause = p.Pause
		default:
			continue
		}
		if &own[0] == &events[0] {
			own = append([]fsm.Event(nil), events...) // copy, because subscribers share the original
		}
		own[i].Message = "may have jobs again"
		if pause != nil {
			own[i].Message = pause.Words()
		}
	}
	return own
}

// readEvents returns up to limit events from a position on, and the position after them. If there are none
// yet, it also returns a channel that is closed as soon as there may be some.
func (h *history) readEvents(from Position, limit int) (found []AppliedEvent, next Position, wait <-chan struct{}, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if from.Index < h.base {
		return nil, from, nil, &GoneError{from.Index, h.base}
	}
	next = from
	for _, c := range h.chunks[h.findChunk(from.Index):] {
		if c.index != next.Index {
			next = Position{Index: c.index}
		}
		for i := range c.events {
			p := c.position + uint32(i)
			if p < next.Skip {
				continue
			}
			if len(found) == limit {
				return found, next, nil, nil
			}
			found = append(found, AppliedEvent{c.events[i], c.index, p, c.at})
			next.Skip = p + 1
		}
	}
	if h.next > next.Index {
		next = Position{Index: h.next}
	}
	if len(found) > 0 {
		return found, next, nil, nil
	}
	if h.waiting == nil {
		h.waiting = make(chan struct{})
	}
	return nil, next, h.waiting, nil
}

// findChunk returns the first chunk at or after an index.
func (h *history) findChunk(index uint64) int {
	low, high := 0, len(h.chunks)
	for low < high {
		if mid := (low + high) / 2; h.chunks[mid].index < index {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// End returns the position after the newest event that this node has applied.
func (s *Store) End() Position {
	h := s.machine.history
	h.mu.Lock()
	defer h.mu.Unlock()
	return Position{Index: h.next}
}

// Events returns up to most applied events from a position on, and the position after
// them. If there are none yet, wait is closed as soon as there may be some. The error is
// a *GoneError if this node no longer has them.
func (s *Store) Events(from Position, limit int) (found []AppliedEvent, next Position, wait <-chan struct{}, err error) {
	return s.machine.history.readEvents(from, limit)
}
