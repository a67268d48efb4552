package plan

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// Clients whose jobs need the same labels compete only for the workers that have those labels. So
// the slots that they hold on other workers are left out when their loads are compared. Otherwise a
// client that is busy on other workers would never get a worker with those labels.

// labelUsage is the part of a client's usage that is on workers with one set of labels.
type labelUsage struct {
	labels []fsm.Label
	held   int     // slots of leases
	recent float64 // the average of held, as of usage.asOf
}

// usageOn returns the part of a client's usage that a lease on the worker belongs to. It returns
// nil if the worker is not connected, since the worker's labels are then unknown.
func (u *usage) usageOn(w *worker) *labelUsage {
	if !w.connected {
		return nil
	}
	for _, part := range u.byLabels {
		if slices.Equal(part.labels, w.labels) {
			return part
		}
	}
	part := &labelUsage{labels: w.labels}
	u.byLabels = append(u.byLabels, part)
	return part
}

// countLeasesByLabels counts a worker's leases in their clients' usage by labels. It is for leases
// that a new leader added before the worker connected, when its labels were unknown.
func (t *usageTable) countLeasesByLabels(w *worker, now int64) {
	for _, l := range w.held {
		if l.labelUsage == nil {
			u := t.getOrAdd(l.client, now)
			u.ageTo(now)
			l.labelUsage = u.usageOn(w)
			l.labelUsage.held += l.slots
			u.updateLoad()
		}
	}
}

// loadFor returns the client's load without its use of workers that lack a class's labels.
func (u *usage) loadFor(c *class) float64 {
	load := u.load
	for _, part := range u.byLabels {
		if !c.hasLabels(&worker{labels: part.labels}) {
			load -= (float64(part.held) + recentWeight*part.recent) / u.rate
		}
	}
	return load
}

// takeTurn may give j's turn to another client's job that also needs labels. That client must have
// a lower load than j's client on the workers with j's labels, and no higher load on the workers
// with its own job's labels.
func (loadRule) takeTurn(w *worker, j *job) *job {
	if j == nil || w.wideJob != nil {
		return j
	}
	mayLoseTurn := !j.urgent && j.place == waiting && len(j.class.labels) > 0
	if !mayLoseTurn {
		return j
	}
	best := j
	least := j.usage.loadFor(j.class)
	for _, c := range w.fits { // the order does not matter
		if c.slotsOn(w) > w.freeSlots() || len(c.labels) == 0 {
			continue
		}
		for _, q := range c.waiting.(*loadBacklog).firstQueues() {
			if q.head.usage.loadFor(c) > j.usage.loadFor(c) {
				continue
			}
			load := q.head.usage.loadFor(j.class)
			winsTie := load == least && best != j && turnLess(q.head, best)
			if load < least || winsTie {
				best = q.head
				least = load
			}
		}
	}
	return best
}
