package sim

import "container/heap"

// agenda holds the events to come, ordered by time and then by when they were added.
type agenda struct {
	heap entries
	made uint64
}

type entry struct {
	at   int64 // ms of state time
	no   uint64
	what func() error
}

func (a *agenda) add(at int64, what func() error) {
	a.made++
	heap.Push(&a.heap, entry{at, a.made, what})
}

// next removes and returns the next event that is due by a time. ok is false if there is none.
func (a *agenda) next(by int64) (e entry, ok bool) {
	if len(a.heap) == 0 || a.heap[0].at > by {
		return entry{}, false
	}
	return heap.Pop(&a.heap).(entry), true
}

type entries []entry

func (h entries) Len() int { return len(h) }
func (h entries) Less(i, j int) bool {
	if h[i].at != h[j].at {
		return h[i].at < h[j].at
	}
	return h[i].no < h[j].no
}
func (h entries) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *entries) Push(x any)   { *h = append(*h, x.(entry)) }
func (h *entries) Pop() any {
	old := *h
	last := old[len(old)-1]
	old[len(old)-1] = entry{}
	*h = old[:len(old)-1]
	return last
}
