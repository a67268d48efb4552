package report

import (
	"cmp"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// wait is how long a job waited for a worker.
type wait struct {
	ended, length int64
	slots         int64 // slots that the job needed
	hasStarted    bool
}

// firstWait returns a job's wait for its first attempt. ok is false if that attempt is no longer
// kept. Jobs that have not started count too, because in a full pool they have the longest waits.
func firstWait(j *fsm.Job, keys fullKeys, now int64) (w wait, ok bool) {
	w.slots = int64(j.Slots)
	switch {
	case len(j.Attempts) > 0 && j.Attempts[0].No != 1:
		return w, false
	case len(j.Attempts) > 0:
		w.ended = j.Attempts[0].Started
		w.slots = int64(j.SlotsOf(&j.Attempts[0]))
		w.hasStarted = true
	case j.Waiting():
		w.ended = now
	default:
		w.ended = j.Settled
	}
	began := max(j.Submitted, keys.lastFullUntil(j.Concurrency, w.ended))
	w.length = max(w.ended-began, 0)
	return w, true
}

// waitTally collects waits.
type waitTally struct {
	lengths    []int64
	notStarted int64
}

func (t *waitTally) add(w wait) {
	t.lengths = append(t.lengths, w.length)
	if !w.hasStarted {
		t.notStarted++
	}
}

func (t *waitTally) summarize() *pb.WaitTimes {
	return &pb.WaitTimes{Jobs: int64(len(t.lengths)), NotStarted: t.notStarted, MedianMs: median(t.lengths), P95Ms: percentile(t.lengths, 95)}
}

// fullKeys lists, in order, the intervals in which each concurrency key was at its limit. These do
// not count as waiting, because more workers would not have started the job.
type fullKeys map[string][]interval

// keyChange is the start or the end of an attempt with a concurrency key.
type keyChange struct {
	change
	limit int64
}

func findFullKeys(jobs []*fsm.Job, now int64) fullKeys {
	changes := map[string][]keyChange{}
	for _, j := range jobs {
		if j.Concurrency == "" {
			continue
		}
		for i := range j.Attempts {
			if ran := runTime(&j.Attempts[i], now); ran.length() > 0 {
				start, end := keyChange{change{ran.from, 1}, int64(j.AtMost)}, keyChange{change{ran.to, -1}, int64(j.AtMost)}
				changes[j.Concurrency] = append(changes[j.Concurrency], start, end)
			}
		}
	}
	keys := fullKeys{}
	for key, list := range changes {
		keys[key] = findFullIntervals(list)
	}
	return keys
}

func findFullIntervals(changes []keyChange) (full []interval) {
	slices.SortFunc(changes, func(a, b keyChange) int { return compareChanges(a.change, b.change) })
	var running int64
	for i, c := range changes[:len(changes)-1] {
		running += c.by
		if running >= c.limit {
			full = append(full, interval{c.at, changes[i+1].at})
		}
	}
	return full
}

// lastFullUntil returns the end of the last interval in which key was at its limit, among the
// intervals that began earlier than before. It returns 0 if there is none.
func (k fullKeys) lastFullUntil(key string, before int64) int64 {
	full := k[key]
	next, _ := slices.BinarySearchFunc(full, before, func(i interval, at int64) int { return cmp.Compare(i.from, at) })
	if next == 0 {
		return 0
	}
	return full[next-1].to
}
