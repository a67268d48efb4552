package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// noHint stands in for the hint in the cost key of a client's builds that have no hint. It is not a
// valid hint, so it cannot collide with a real hint.
const noHint = "\x7f"

// averages holds the moving averages of measured durations, in ms. 0 means not measured.
type averages struct{ cached, uncached, used int64 }

func (m *Model) learnDuration(j *fsm.Job, a *fsm.Attempt) {
	measures := []pb.OutcomeKind{
		pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_TIMED_OUT,
	}
	if m.poolLimits(j.Pool).Learn != pb.Switch_SWITCH_ON || !slices.Contains(measures, a.Outcome.GetKind()) {
		return
	}
	keys := [][3]string{{j.Pool, j.Client, ""}, {j.Pool, "", j.Hint}}
	if j.Hint == "" {
		keys = [][3]string{{j.Pool, j.Client, noHint}}
	}
	kind := a.Outcome.GetKind()
	failedWithCache := a.Cached && kind == pb.OutcomeKind_OUTCOME_FAILED
	timedOutWithoutCache := !a.Cached && kind == pb.OutcomeKind_OUTCOME_TIMED_OUT
	if m.measuresCacheWorth(j.Pool) && (failedWithCache || timedOutWithoutCache) {
		keys = keys[:1]
	}
	for _, key := range keys {
		known := m.costs[key]
		if known == nil {
			known = &averages{}
			m.costs[key] = known
		}
		known.used = m.now
		which := &known.uncached
		if a.Cached {
			which = &known.cached
		}
		switch took := max(a.Ended-a.Started, 1); {
		case *which == 0:
			*which = took
		case a.Cached && took > *which:
			*which += (took - *which) / 16
		default:
			*which += (took - *which) / 4
		}
	}
}

func (m *Model) measuresCacheWorth(pool string) bool {
	limits := m.poolLimits(pool)
	return m.level >= fsm.CacheWorthLevel && limits.Learn == pb.Switch_SWITCH_ON && limits.Steal == pb.Switch_SWITCH_ON
}

func (m *Model) correctHint(j *fsm.Job, a *fsm.Attempt) {
	if j.Hint == "" || !m.measuresCacheWorth(j.Pool) {
		return
	}
	pair := [3]string{j.Pool, j.Hint, a.Worker}
	use, known := m.hints[pair]
	if a.MadeCache() {
		if !known {
			use = hintUse{at: m.now, lease: a.Lease}
		}
		use.isBuilt = m.level >= fsm.BuiltHintLevel
		m.hints[pair] = use
		return
	}
	madeByLatest := m.jobsWhere(func(o *fsm.Job) bool {
		return slices.ContainsFunc(o.Attempts, func(b fsm.Attempt) bool { return b.Lease == use.lease && b.MadeCache() })
	})
	if !use.isBuilt && !a.Cached && len(madeByLatest) == 0 {
		delete(m.hints, pair)
	}
}

func (m *Model) rememberHintUse(j *fsm.Job, a *fsm.Attempt) {
	pair := [3]string{j.Pool, j.Hint, a.Worker}
	if use, known := m.hints[pair]; known && m.level >= fsm.NeverStartedLevel && a.Lease < use.lease {
		use.ended = append(use.ended, fsm.HintUse{Used: a.Started, Lease: a.Lease})
		m.hints[pair] = use
	}
}

// undoHintUse lets a hint fall back to the latest of its other uses.
func (m *Model) undoHintUse(j *fsm.Job, a *fsm.Attempt) {
	pair := [3]string{j.Pool, j.Hint, a.Worker}
	use, known := m.hints[pair]
	if !known || use.lease != a.Lease {
		return
	}
	others := slices.Clone(use.ended)
	for _, o := range m.jobsWhere(func(o *fsm.Job) bool { return o.Running() && o.ID != j.ID }) {
		if pair == [3]string{o.Pool, o.Hint, o.Worker()} {
			others = append(others, fsm.HintUse{Used: o.Last().Started, Lease: o.Lease})
		}
	}
	switch {
	case len(others) > 0:
		latest := slices.MaxFunc(others, func(a, b fsm.HintUse) int { return cmp.Compare(a.Lease, b.Lease) })
		use.at = latest.Used
		use.lease = latest.Lease
		m.hints[pair] = use
	case !use.isBuilt:
		delete(m.hints, pair)
	}
}

func (m *Model) estimateCost(j *fsm.Job, limits *pb.PoolConfig) (cached, uncached int64) {
	cached = limits.CachedCostMs
	uncached = limits.UncachedCostMs
	keys := [][3]string{{j.Pool, j.Client, ""}, {j.Pool, "", j.Hint}}
	if j.Hint == "" {
		keys = [][3]string{{j.Pool, j.Client, noHint}}
	}
	for _, key := range keys {
		if known := m.costs[key]; known != nil && limits.Learn == pb.Switch_SWITCH_ON {
			if known.cached > 0 {
				cached = known.cached
			}
			if known.uncached > 0 {
				uncached = known.uncached
			}
		}
	}
	if limits.Learn == pb.Switch_SWITCH_ON {
		cached = min(cached, uncached)
	}
	return cached, uncached
}

func showCost(c *fsm.Cost) string {
	hint := c.Hint
	if c.Plain {
		hint = noHint
	}
	return costLine([3]string{c.Pool, c.Client, hint}, &averages{c.Cached, c.Uncached, c.Used})
}

func costLine(key [3]string, a *averages) string {
	return fmt.Sprintf("%q: cached %d, uncached %d, used %d", key, a.cached, a.uncached, a.used)
}

func (m *Model) showCosts() string {
	keys := slices.SortedFunc(maps.Keys(m.costs), func(a, b [3]string) int { return slices.Compare(a[:], b[:]) })
	return showLines(keys, func(key [3]string) string { return costLine(key, m.costs[key]) })
}
