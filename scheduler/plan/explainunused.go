package plan

import (
	"fmt"
	"slices"
)

// This file explains why a job in the backlog does not get workers that could run it.
// docs/reference/waits.md lists all such waits.

// explainUnusedWorkers returns a line for each reason that keeps a job from a connected worker.
func (p *Pool) explainUnusedWorkers(j *job) []string {
	return slices.Concat(explainBinding(j.class), p.explainGathering(j), p.explainAvoided(j),
		p.explainHandBackAvoidance(j), p.explainInactiveWorkers())
}

func explainBinding(c *class) []string {
	if c.worker == "" {
		return nil
	}
	return []string{fmt.Sprintf("it opens a directory on worker %q, so no other worker can run it", c.worker)}
}

// maxShownGatherers limits how many workers explainGathering names.
const maxShownGatherers = 5

// explainGathering names the workers that have room for the job, but keep it for a wide one.
func (p *Pool) explainGathering(j *job) (lines []string) {
	p.gathering.workers.Scan(func(w *worker) bool {
		if j.class.fitsWorker(w) && w.freeSlots() >= j.slotsOn(w) {
			lines = append(lines, fmt.Sprintf("worker %q keeps its free slots for job %d, which needs %s",
				w.name, w.claim.id, slotCount(w.claim.slotsOn(w))))
		}
		return len(lines) < maxShownGatherers
	})
	return lines
}

// explainAvoided names the workers that could run the job, but are avoided.
func (p *Pool) explainAvoided(j *job) (lines []string) {
	c := j.class
	for _, name := range c.avoid {
		if w, ok := p.workers[name]; !ok || !w.isActive() || !c.couldRun(w) || !c.avoidsWorker(w) {
			continue
		}
		why := "where an earlier attempt ended"
		switch {
		case !slices.Contains(c.ownAvoid, name):
			why = "where several jobs of its client have just failed"
		case j.movedFrom != "" && p.impatient[name]:
			why = "which would give up sooner on the job's server"
		}
		lines = append(lines, fmt.Sprintf("avoids worker %q, %s, while other workers can run it", name, why))
	}
	return lines
}
