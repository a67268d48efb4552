package plan

import (
	"fmt"
	"slices"
)

// This file explains why a job in the backlog does not get workers that could run it.
// docs/reference/waits.md lists all such waits.

// explainUnusedWorkers returns a line for each reason that keeps a job from a connected worker.
func (e *Explainer) explainUnusedWorkers(j *job) []string {
	return slices.Concat(explainBinding(j.class), e.explainSlotReservation(j), e.explainAvoided(j),
		e.explainHandBackAvoidance(j), e.explainInactiveWorkers())
}

func explainBinding(c *class) []string {
	if c.worker == "" {
		return nil
	}
	return []string{fmt.Sprintf("it opens a directory on worker %q, so no other worker can run it", c.worker)}
}

// maxShownReservations limits how many workers explainSlotReservation names.
const maxShownReservations = 5

// explainSlotReservation names the workers that have room for the job, but keep it for a wide one.
func (e *Explainer) explainSlotReservation(j *job) (lines []string) {
	e.pool.slotReservations.workers.Scan(func(w *worker) bool {
		if j.class.fitsWorker(w) && w.freeSlots() >= j.slotsOn(w) {
			lines = append(lines, fmt.Sprintf("worker %q keeps its free slots for job %d, which needs %s",
				w.name, w.wideJob.id, slotCount(w.wideJob.slotsOn(w))))
		}
		return len(lines) < maxShownReservations
	})
	return lines
}

// explainAvoided names the workers that could run the job, but are avoided.
func (e *Explainer) explainAvoided(j *job) (lines []string) {
	c := j.class
	for _, name := range c.avoid {
		w, ok := e.pool.workers[name]
		isSuitable := ok && w.isActive() && c.couldRun(w)
		if !isSuitable || !c.avoidsWorker(w) {
			continue
		}
		why := "where an earlier attempt ended"
		if !slices.Contains(c.ownAvoid, name) {
			why = "where several jobs of its client have just failed"
		}
		lines = append(lines, fmt.Sprintf("avoids worker %q, %s, while other workers can run it", name, why))
	}
	return lines
}

// explainHandBackAvoidance says for how long a job still avoids workers with --hand-back, if it does.
func (e *Explainer) explainHandBackAvoidance(j *job) []string {
	if !j.class.avoidsHandBack || len(j.class.alternatives) == 0 || !e.pool.hasHandBackWorker() {
		return nil
	}
	return []string{fmt.Sprintf("runs at most once, so it avoids workers with --hand-back for another %v",
		formatMillis(max(j.handBackAvoidanceEnd()-e.pool.now, 0)))}
}

// explainExtraSlots says why an interactive job has no extra slot.
func (e *Explainer) explainExtraSlots(c *class) []string {
	if !c.interactive {
		return nil
	}
	workers, _, _ := e.suitableWorkers(c)
	if slices.ContainsFunc(workers, c.reservesMemoryOn) {
		return []string{"a command with --memory cannot use extra slots, which have no memory of their own"}
	}
	all := 0
	free := 0
	for _, w := range workers {
		all += w.extraSlots
		free += w.freeExtraSlots()
	}
	if all == 0 {
		return []string{"those workers have no extra slots for commands (weir worker --extra-slots)"}
	}
	return []string{fmt.Sprintf("%d of their %s in use", all-free, formatCount(all, "extra slot", "extra slots"))}
}
