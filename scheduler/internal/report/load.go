package report

import (
	"cmp"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	minuteMs    = 60_000
	hourMs      = 60 * minuteMs
	hoursPerDay = 24
)

// change is a step in a count of slots or running attempts: at time at, the count changes by the
// amount by.
type change struct{ at, by int64 }

// compareChanges orders changes by time. At equal times it puts ends before starts, so that
// back-to-back attempts do not overlap.
func compareChanges(a, b change) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.by, b.by)) }

// loadBucket collects the load for one hour, for one hour of the day across all days, or for the
// whole period.
type loadBucket struct {
	length    int64 // milliseconds of the period that the bucket covers
	slotTime  int64
	peakSlots int64
	jobs      int64
	lastJob   int64 // loadTally.jobs when a job was last counted, to count each job once
	waits     waitTally
}

func (b *loadBucket) summarize() *pb.PoolLoad {
	return &pb.PoolLoad{
		JobsRun: b.jobs, SlotTimeMs: b.slotTime, MeanSlots: fraction(b.slotTime, b.length), PeakSlots: b.peakSlots, Waits: b.waits.summarize(),
	}
}

// loadTally collects how busy the pool was.
type loadTally struct {
	period         interval
	firstHour      int64 // when the period's first hour begins
	firstHourOfDay int
	whole          loadBucket
	hours          []loadBucket
	hoursOfDay     [hoursPerDay]loadBucket
	changes        []change // changes in the number of slots in use
	waits          []wait
	jobs           int64
}

func newLoadTally(period interval, utcOffsetMinutes int32) *loadTally {
	const dayMs = hoursPerDay * hourMs
	sinceMidnight := (period.from + int64(utcOffsetMinutes)*minuteMs + dayMs) % dayMs
	t := &loadTally{period: period, firstHour: period.from - sinceMidnight%hourMs, firstHourOfDay: int(sinceMidnight / hourMs)}
	t.hours = make([]loadBucket, t.hourAt(period.to)+1)
	for hour := range t.hours {
		for _, b := range t.bucketsOf(hour) {
			b.length += t.timeOf(hour).length()
		}
	}
	return t
}

// hourAt returns the index of the hour that contains at. The period's end belongs to its last hour.
func (t *loadTally) hourAt(at int64) int { return int((min(at, t.period.to-1) - t.firstHour) / hourMs) }

// timeOf returns the part of the period that lies in an hour.
func (t *loadTally) timeOf(hour int) interval {
	from := t.firstHour + int64(hour)*hourMs
	return t.period.clip(interval{from, from + hourMs})
}

// bucketsOf returns all buckets for which an hour counts.
func (t *loadTally) bucketsOf(hour int) [3]*loadBucket {
	return [3]*loadBucket{&t.whole, &t.hours[hour], &t.hoursOfDay[(t.firstHourOfDay+hour)%hoursPerDay]}
}

func (t *loadTally) addWait(w wait) {
	t.waits = append(t.waits, w)
	for _, b := range t.bucketsOf(t.hourAt(w.ended)) {
		b.waits.add(w)
	}
}

// addAttempts counts the attempts of one job.
func (t *loadTally) addAttempts(attempts []attempt) {
	t.jobs++
	for _, a := range attempts {
		ran := a.inPeriod
		if ran.length() > 0 {
			t.changes = append(t.changes, change{ran.from, a.slots}, change{ran.to, -a.slots})
		}
		last := t.hourAt(max(ran.to-1, ran.from))
		for hour := t.hourAt(ran.from); hour <= last; hour++ {
			t.addSlotTime(hour, t.timeOf(hour).clip(ran).length()*a.slots)
		}
	}
}

func (t *loadTally) addSlotTime(hour int, slotTime int64) {
	for _, b := range t.bucketsOf(hour) {
		b.slotTime += slotTime
		if b.lastJob != t.jobs {
			b.lastJob = t.jobs
			b.jobs++
		}
	}
}

// findPeaks records the most slots that were in use at once in each bucket.
func (t *loadTally) findPeaks() {
	slices.SortFunc(t.changes, compareChanges)
	var inUse int64
	for i, c := range t.changes {
		inUse += c.by
		if inUse == 0 || t.changes[i+1].at == c.at {
			// changes[i+1] exists if inUse is not 0, because nothing is in use after the last
			// change.
			continue
		}
		last := t.hourAt(t.changes[i+1].at - 1)
		for hour := t.hourAt(c.at); hour <= last; hour++ {
			for _, b := range t.bucketsOf(hour) {
				b.peakSlots = max(b.peakSlots, inUse)
			}
		}
	}
}

func (t *loadTally) fillReport(r *pb.PoolReport) {
	t.findPeaks()
	r.Load = t.whole.summarize()
	for hour := range t.hours {
		r.Hours = append(r.Hours, &pb.ReportHour{SinceMs: t.firstHour + int64(hour)*hourMs, Load: t.hours[hour].summarize()})
	}
	for hour := range int32(hoursPerDay) {
		if b := &t.hoursOfDay[hour]; b.length > 0 {
			r.HoursOfDay = append(r.HoursOfDay, &pb.ReportHourOfDay{Hour: hour, Load: b.summarize()})
		}
	}
}
