package fsm

import (
	"github.com/weirbuild/weir/proto/pb"
)

// A new measurement moves the average by a quarter of the difference, so roughly the last ten
// builds count. A cached build that took longer than the average moves it less: it may have
// waited for the build that filled its cache.
const (
	averageDivisor     = 4
	slowAverageDivisor = 16
)

// learnDuration records how long an ended attempt took, for its cache hint and for its client. The
// client's average serves as the estimate for hints that have not been measured. The calculation
// uses only integers, so that all nodes agree.
func (s *State) learnDuration(j *Job, a *Attempt) {
	if a.NeverStarted || !isRepresentative(a.Outcome.GetKind()) || !s.isLearning(j.Pool) {
		return
	}
	took := max(a.Ended-a.Started, 1)
	if j.Hint != "" && !(overstatesSaving(a) && s.measuresCacheWorth(j.Pool)) {
		s.recordMeasurement(Cost{Pool: j.Pool, Hint: j.Hint}, took, a.Cached)
	}
	s.recordMeasurement(Cost{Pool: j.Pool, Client: j.Client, Plain: j.Hint == ""}, took, a.Cached)
}

// isRepresentative reports whether a build with this outcome shows how long such builds take.
func isRepresentative(kind pb.OutcomeKind) bool {
	return kind == pb.OutcomeKind_OUTCOME_SUCCEEDED || kind == pb.OutcomeKind_OUTCOME_FAILED ||
		kind == pb.OutcomeKind_OUTCOME_TIMED_OUT
}

// overstatesSaving reports whether an attempt's duration would exaggerate the time that its cache
// saves. A cached build that failed may have stopped early, and an uncached build that timed out
// may have hung.
func overstatesSaving(a *Attempt) bool {
	if a.Cached {
		return a.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_FAILED
	}
	return a.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_TIMED_OUT
}

// measuresCacheWorth reports whether a pool limits a job's wait for a cache to the time that the
// cache was measured to save. Pools that do not have both learning and stealing enabled keep the
// rules from before CacheWorthLevel.
func (s *State) measuresCacheWorth(pool string) bool {
	p, ok := s.pools.get(pool)
	if !ok || s.level < CacheWorthLevel {
		return false
	}
	return p.Limits().Learn == pb.Switch_SWITCH_ON && p.Limits().Steal == pb.Switch_SWITCH_ON
}

// IsSavingMeasured reports whether builds with a hint were measured both with and without their cache.
func (s *State) IsSavingMeasured(pool, hint string) bool {
	c, ok := s.costs.get(&Cost{Pool: pool, Hint: hint})
	return ok && c.Cached > 0 && c.Uncached > 0
}

func (s *State) isLearning(pool string) bool {
	p, ok := s.pools.get(pool)
	return ok && p.Limits().Learn == pb.Switch_SWITCH_ON
}

// recordMeasurement updates the average durations stored under key. If the pool then has more than
// MaxCosts records, it removes the least recently measured record.
func (s *State) recordMeasurement(key Cost, took int64, cached bool) {
	c, known := s.changeCost(key)
	if cached {
		c.Cached = movingAverage(c.Cached, took, slowAverageDivisor)
	} else {
		c.Uncached = movingAverage(c.Uncached, took, averageDivisor)
	}
	if !known && s.countCosts(c.Pool, +1) > MaxCosts {
		s.costs.removeOldest(c.Pool)
		s.countCosts(c.Pool, -1)
	}
}

// movingAverage returns the average after one more measurement. An average of 0 means no data yet.
func movingAverage(average, took, longerPart int64) int64 {
	switch {
	case average == 0:
		return took
	case took > average:
		return average + (took-average)/longerPart
	}
	return average + (took-average)/averageDivisor
}

func (s *State) countCosts(pool string, delta int) int {
	p := s.changePool(pool)
	p.Costs += delta
	return p.Costs
}

// dropCosts removes all measurements of a pool.
func (s *State) dropCosts(pool string) {
	gone := s.costs.removePool(pool)
	s.countCosts(pool, -gone)
}

// Estimate returns how long a job should take with and without its cache, in ms. It uses
// measurements of the hint, then those of the client, then the pool's configuration. Without a
// hint, both values are equal.
func (s *State) Estimate(p *Pool, client, hint string) (cached, uncached int64) {
	return s.estimateWithKey(p, client, hint, new(Cost))
}

// estimateWithKey implements Estimate, using key as scratch space for its lookups.
func (s *State) estimateWithKey(p *Pool, client, hint string, key *Cost) (cached, uncached int64) {
	limits := p.Limits()
	cached = limits.CachedCostMs
	uncached = limits.UncachedCostMs
	if limits.Learn != pb.Switch_SWITCH_ON {
		return cached, uncached
	}
	*key = Cost{Pool: p.Name, Client: client, Plain: hint == ""}
	c, ok := s.costs.get(key)
	if hint == "" {
		if ok {
			uncached = c.Uncached
		}
		return uncached, uncached
	}
	if ok {
		cached = orDefault(c.Cached, cached)
		uncached = orDefault(c.Uncached, uncached)
	}
	*key = Cost{Pool: p.Name, Hint: hint}
	if c, ok := s.costs.get(key); ok {
		cached = orDefault(c.Cached, cached)
		uncached = orDefault(c.Uncached, uncached)
	}
	return min(cached, uncached), uncached
}
