package report

import (
	"cmp"
	"math"
	"slices"
)

// A worker is flagged as slow or failing only if its difference from the other workers is both
// large and statistically significant.
const (
	minDeviations   = 3 // standard deviations; one worker in 700 reaches this by chance
	minFailures     = 5
	minFailureRatio = 1.5
	minTimeRatio    = 1.25
	minUsualMs      = 100 // shorter runs measure only the overhead of a job
)

// deviation sums, over all kinds of work, how far a test statistic is above its expected value, and
// the statistic's variance.
type deviation struct{ excess, variance float64 }

func (d deviation) isSignificant() bool {
	return d.variance > 0 && d.excess >= minDeviations*math.Sqrt(d.variance)
}

// failureComparison compares a worker's failures with those of the other workers, using the
// Mantel-Haenszel test.
type failureComparison struct {
	attempts, observed int64
	expected           float64
	deviation
}

func (c *failureComparison) standsOut() bool {
	return c.observed >= minFailures && float64(c.observed) >= minFailureRatio*c.expected && c.isSignificant()
}

type failureCount struct{ attempts, failures int64 }

// compareFailures adds attempts to the failure comparisons of their workers. All samples must have
// the same work.Key.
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
	attempts := float64(own.attempts)
	others := all.attempts - own.attempts
	rate := fraction(all.failures, all.attempts)
	c.attempts += own.attempts
	c.observed += own.failures
	c.expected += attempts * fraction(all.failures-own.failures, others)
	c.excess += float64(own.failures) - attempts*rate
	c.variance += attempts * rate * (1 - rate) * fraction(others, all.attempts-1)
}

// timeComparison compares a worker's durations with those of the other workers, using van Elteren's
// rank test.
type timeComparison struct {
	ratios []float64 // each run's duration divided by the other workers' median
	deviation
}

func (c *timeComparison) standsOut() bool {
	return median(c.ratios) >= minTimeRatio && c.isSignificant()
}

// compareTimes adds successful runs to the time comparisons of their workers. All runs must have
// the same work.Key.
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

// add compares this worker's runs with the other runs of the same work. runs is sorted by duration,
// and own has the ascending indexes of this worker's runs.
func (c *timeComparison) add(runs []sample, own []int) {
	usual := medianWithout(runs, own)
	if usual < minUsualMs {
		return
	}
	var slowerPairs int // pairs of this worker's run and a faster run on another worker
	for i, rank := range own {
		c.ratios = append(c.ratios, fraction(runs[rank].duration, usual))
		slowerPairs += rank - i
	}
	pairs := float64(len(own)) * float64(len(runs)-len(own))
	weight := 1 / float64(len(runs)+1)
	c.excess += weight * (float64(slowerPairs) - pairs/2)
	c.variance += weight * pairs / 12
}

// medianWithout returns the median duration of the sorted runs, leaving out the runs at the
// ascending indexes in without.
func medianWithout(runs []sample, without []int) int64 {
	middle := (len(runs) - len(without) - 1) / 2
	for _, index := range without {
		if index <= middle {
			middle++
		}
	}
	return runs[middle].duration
}
