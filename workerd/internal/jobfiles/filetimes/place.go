package filetimes

import (
	"cmp"
	"math"
	"slices"
	"sort"
)

// Mark is the order and the time of a source whose time is already set.
type Mark struct {
	Order int64 // see Source
	Time  int64
}

// FindPlaces chooses a time for each of orders, and returns the times by order. Each time is just
// before those of all marks with a later order and, as far as that allows, after those of marks
// with an earlier order. An order is left out if no mark is later, or if there is no room for its
// time.
func FindPlaces(marks []Mark, orders []int64) map[int64]int64 {
	slices.SortFunc(marks, func(a, b Mark) int { return cmp.Compare(a.Order, b.Order) })
	// earliestFrom[i] is the earliest time of marks[i:].
	earliestFrom := make([]int64, len(marks))
	earliest := int64(math.MaxInt64)
	for i, m := range slices.Backward(marks) {
		earliest = min(earliest, m.Time)
		earliestFrom[i] = earliest
	}
	ordersBefore := map[int64][]int64{} // the orders, by the time that they must precede
	for _, order := range slices.Compact(slices.Sorted(slices.Values(orders))) {
		i := sort.Search(len(marks), func(i int) bool { return marks[i].Order > order })
		if i < len(marks) {
			ordersBefore[earliestFrom[i]] = append(ordersBefore[earliestFrom[i]], order)
		}
	}
	taken := make([]int64, len(marks))
	for i, m := range marks {
		taken[i] = m.Time
	}
	slices.Sort(taken)
	times := map[int64]int64{}
	for limit, group := range ordersBefore {
		room := minStep // stay this close to limit, since the previous job's outputs may be only minStep earlier
		if i, _ := slices.BinarySearch(taken, limit); i > 0 {
			room = min(room, limit-taken[i-1])
		}
		step := room / int64(len(group)+1)
		if step == 0 {
			continue
		}
		for i, order := range group {
			times[order] = limit - int64(len(group)-i)*step
		}
	}
	return times
}
