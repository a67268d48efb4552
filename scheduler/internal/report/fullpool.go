package report

import (
	"cmp"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// measureFullPool computes how much of the jobs' waiting fell into times when a pool with the given
// number of slots had no room for the job. It must run after findPeaks, which sorts the changes.
func (t *loadTally) measureFullPool(slots int64) *pb.FullPoolWaits {
	r := &pb.FullPoolWaits{Slots: slots}
	slices.SortFunc(t.waits, func(a, b wait) int { return cmp.Compare(a.slots, b.slots) })
	var full fullTimes
	for i, w := range t.waits {
		if i == 0 || w.slots != t.waits[i-1].slots {
			full = findFullTimes(t.changes, max(slots-w.slots, 0), full[:0])
		}
		waited := t.period.clip(interval{w.ended - w.length, w.ended})
		r.WaitTimeMs += waited.length()
		r.FullTimeMs += full.sumUntil(waited.to) - full.sumUntil(waited.from)
	}
	return r
}

// fullTimes lists the intervals in which a pool had no room for a job, in order.
type fullTimes []fullTime

type fullTime struct {
	interval
	before int64 // total length of the earlier intervals
}

// findFullTimes appends to full the intervals in which more than threshold slots were in use.
func findFullTimes(changes []change, threshold int64, full fullTimes) fullTimes {
	var inUse, sum int64
	for i, c := range changes {
		inUse += c.by
		if inUse > threshold { // changes[i+1] exists, because nothing is in use after the last change.
			until := changes[i+1].at
			full = append(full, fullTime{interval{c.at, until}, sum})
			sum += until - c.at
		}
	}
	return full
}

// sumUntil returns the total time for which the pool was full before at.
func (f fullTimes) sumUntil(at int64) int64 {
	next, _ := slices.BinarySearchFunc(f, at, func(t fullTime, at int64) int { return cmp.Compare(t.from, at) })
	if next == 0 {
		return 0
	}
	last := f[next-1]
	return last.before + min(at, last.to) - last.from
}
