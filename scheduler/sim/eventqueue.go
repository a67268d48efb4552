package sim

import "container/heap"

// eventQueue holds future events, ordered by time and then by when they were added.
type eventQueue struct {
	heap  eventHeap
	added uint64
}

type scheduledEvent struct {
	at  int64 // ms of state time
	no  uint64
	run func() error
}

func (q *eventQueue) add(at int64, what func() error) {
	q.added++
	heap.Push(&q.heap, scheduledEvent{at, q.added, what})
}

// popDue removes and returns the next event that is due by a time. ok is false if there is none.
func (q *eventQueue) popDue(by int64) (e scheduledEvent, ok bool) {
	if len(q.heap) == 0 || q.heap[0].at > by {
		return scheduledEvent{}, false
	}
	return heap.Pop(&q.heap).(scheduledEvent), true
}

type eventHeap []scheduledEvent

func (h eventHeap) Len() int { return len(h) }
func (h eventHeap) Less(i, j int) bool {
	if h[i].at != h[j].at {
		return h[i].at < h[j].at
	}
	return h[i].no < h[j].no
}
func (h eventHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *eventHeap) Push(x any)   { *h = append(*h, x.(scheduledEvent)) }
func (h *eventHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	old[len(old)-1] = scheduledEvent{}
	*h = old[:len(old)-1]
	return last
}
