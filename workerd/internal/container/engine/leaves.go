//go:build linux

package engine

import (
	"container/heap"
	"time"
)

// leaves is a heap of the results that no other is based on, the least recently used first.
type leaves []*entry

func (h leaves) Len() int           { return len(h) }
func (h leaves) Less(i, j int) bool { return h[i].used.Before(h[j].used) }

func (h leaves) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].leafIndex, h[j].leafIndex = i, j
}

func (h *leaves) Push(x any) {
	e := x.(*entry)
	e.leafIndex = len(*h)
	*h = append(*h, e)
}

func (h *leaves) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return e
}

// findOldest returns the least recently used result that is not pinned and was last used before a time, or nil.
func (h *leaves) findOldest(before time.Time) (oldest *entry) {
	var pinned []*entry
	for len(*h) > 0 && (*h)[0].pins > 0 && (*h)[0].used.Before(before) {
		pinned = append(pinned, heap.Pop(h).(*entry))
	}
	if len(*h) > 0 && (*h)[0].used.Before(before) {
		oldest = (*h)[0]
	}
	for _, e := range pinned {
		heap.Push(h, e)
	}
	return oldest
}
