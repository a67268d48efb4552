package report

import (
	"cmp"
	"math"
	"slices"
)

// A worker stands out if it differs from the others both by much and by more than chance explains.
const (
	minDeviations   = 3 // standard deviations; chance reaches that for one worker in 700
	minFailures     = 5
	minFailureRatio = 1.5
	minTimeRatio    = 1.25
	minUsualMs      = 100 // shorter runs measure only the overhead of a job
)

// deviation sums, over all work, how far a statistic is above what chance would give.
type deviation struct{ excess, variance float64 }

func (d deviation) isSignificant() bool {
	return d.variance > 0 && d.excess >= minDeviations*math.Sqrt(d.variance)
}

// failureComparison compares a worker's failures with those of the others: the Mantel-Haenszel test.
type failureComparison struct {
	attempts, observed int64
	expected           float64
	deviation
}

func (c *failureComparison) standsOut() bool {
	return c.observed >= minFailures && float64(c.observed) >= minFailureRatio*c.expected && c.isSignificant()
}

type failureCount struct{ attempts, failures int64 }

// compareFailures adds the attempts of one work to the comparisons of their workers.
func compareFailures(samples []sample) {
	all := failureCount{attempts: int64(len(samples))}
	byWorker := map[*workerTally]*failureCount{}
	for _, s := range samples {
		own := entryOf(byWorker, s.worker)
		own.attempts++
		if s.isFailure() {
			own.failures++
			all.failures++
		}
	}
	for w, own := range byWorker {
		if own.attempts < all.attempts {
			w.failures.add(*own, all)
		}
	}
}

func (c *failureComparison) add(own, all failureCount) {
	attempts, others := float64(own.attempts), all.attempts-own.attempts
	rate := fraction(all.failures, all.attempts)
	c.attempts += own.attempts
	c.observed += own.failures
	c.expected += attempts * fraction(all.failures-own.failures, others)
	c.excess += float64(own.failures) - attempts*rate
	c.variance += attempts * rate * (1 - rate) * fraction(others, all.attempts-1)
}

// timeComparison compares a worker's durations with those of the others: van Elteren's rank test.
type timeComparison struct {
	ratios []float64 // of each run to the others' median
	deviation
}

func (c *timeComparison) standsOut() bool {
	return median(c.ratios) >= minTimeRatio && c.isSignificant()
}

// compareTimes adds successful runs of one work to the comparisons of their workers.
func compareTimes(runs []sample) {
	slices.SortFunc(runs, func(a, b sample) int { return cmp.Compare(a.duration, b.duration) })
	ranks := map[*workerTally][]int{}
	for rank, run := range runs {
		ranks[run.worker] = append(ranks[run.worker], rank)
	}
	for w, own := range ranks {
		if len(own) < len(runs) {
			w.times.add(runs, own)
		}
	}
}

// add takes runs that are sorted by duration, and the ascending indexes of the worker's own.
func (c *timeComparison) add(runs []sample, own []int) {
	usual := medianWithout(runs, own)
	if usual < minUsualMs {
		return
	}
	var slowerPairs int // pairs of an own run and a faster one of another worker
	for i, rank := range own {
		c.ratios = append(c.ratios, fraction(runs[rank].duration, usual))
		slowerPairs += rank - i
	}
	pairs, weight := float64(len(own))*float64(len(runs)-len(own)), 1/float64(len(runs)+1)
	c.excess += weight * (float64(slowerPairs) - pairs/2)
	c.variance += weight * pairs / 12
}

// medianWithout returns the median duration of sorted runs, without those at some ascending indexes.
func medianWithout(runs []sample, without []int) int64 {
	middle := (len(runs) - len(without) - 1) / 2
	for _, index := range without {
		if index <= middle {
			middle++
		}
	}
	return runs[middle].duration
}
