package report

import (
	"cmp"
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// findWorkersFaults returns the failed attempts that are probably the worker's fault, not the
// build's. For these attempts, the same work has succeeded on another worker, and their own worker
// either fails more often than the others or had a streak of failures at the time. It must run
// after fillReport.
func (t *workerTallies) findWorkersFaults() map[fsm.LeaseID]bool {
	faults := map[fsm.LeaseID]bool{}
	for _, w := range t.byName {
		suspicious := w.samples
		if !w.failures.standsOut() {
			suspicious = findSpells(w.samples)
		}
		for _, s := range suspicious {
			if s.isFailure() && s.group.hasSucceededElsewhere(w) {
				faults[s.lease] = true
			}
		}
	}
	return faults
}

// findSpells returns the failures of one worker that belong to a streak ("spell") of at least
// minFailures failures. A streak ends when work that failed in it succeeds, or when as many
// attempts have succeeded as failed. This finds a worker that was soon held back or repaired, and
// so does not stand out over a whole week.
func findSpells(samples []sample) (inSpells []sample) {
	slices.SortFunc(samples, func(a, b sample) int { return cmp.Compare(a.lease, b.lease) })
	var spell []sample
	hasFailed := map[*attemptGroup]bool{}
	successes := 0
	endSpell := func() {
		if len(spell) >= minFailures {
			inSpells = append(inSpells, spell...)
		}
		spell = nil
		successes = 0
		clear(hasFailed)
	}
	for _, s := range samples {
		switch {
		case s.isFailure():
			spell = append(spell, s)
			hasFailed[s.group] = true
		case s.verdict == succeeded && len(spell) > 0:
			successes++
			if hasFailed[s.group] || successes == len(spell) {
				endSpell()
			}
		}
	}
	endSpell()
	return inSpells
}
