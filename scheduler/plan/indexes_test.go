package plan

import (
	"slices"
	"testing"
)

// checkIndexes looks for contradictions between the pool's indexes.
func checkIndexes(t *testing.T, p *Pool) {
	t.Helper()
	free := 0
	for _, w := range p.workers {
		if w.idle {
			free += w.freeSlots()
		}
		if w.freeSlots() > 0 && w.isActive() && !w.idle && w.wideJob == nil {
			t.Errorf("worker %s has %d free slots and neither waits nor gathers", w.name, w.freeSlots())
		}
		var load int64
		w.reserved.Scan(func(j *job) bool { load += j.cost; return j.worker == w && j.place == reserved })
		if load != w.workload {
			t.Errorf("worker %s has a workload of %d, its jobs cost %d", w.name, w.workload, load)
		}
		if p.loads != nil {
			if in, ok := p.loads.Get(w); !ok || in != w {
				t.Errorf("worker %s is not in its place among all, by its workload", w.name)
			}
		}
	}
	if free != p.idleFree {
		t.Errorf("idle workers have %d free slots, counted as %d", free, p.idleFree)
	}
	for _, w := range p.workers {
		for _, c := range p.classes {
			if slices.Contains(w.fits, c) != c.fitsWorker(w) {
				t.Errorf("worker %s looks at class %q: %v, and should: %v", w.name, c.key, !c.fitsWorker(w), c.fitsWorker(w))
			}
		}
	}
	for _, w := range p.workers {
		if _, in := p.slotReservations.workers.Get(w); in != (w.wideJob != nil) || (w.wideJob != nil && w.wideJob.worker != w) {
			t.Errorf("worker %s gathers slots for %v, and is among those that do: %v", w.name, w.wideJob, in)
		}
	}
	checkUsages(t, p)
	queued := 0
	for _, l := range p.limits.admissionQueues {
		queued += l.blocked.Len()
		if l.admitted.Len() > l.freeCapacity() {
			t.Errorf("%d jobs of a lane are let through, and there is room for %d", l.admitted.Len(), l.freeCapacity())
		}
	}
	for _, c := range p.classes {
		queued += c.waiting.Len() + c.awaitingSlots.Len()
		able := 0
		c.idleReady.Scan(func(w *worker) bool { able += w.freeSlots(); return true })
		if able != c.free {
			t.Errorf("class %q has %d free slots, counted as %d", c.key, able, c.free)
		}
		if c.waiting.Len() > 0 && (c.idleReady.Len() > 0 || (c.idlePartial.Len() > 0 && p.policy.WideAfter == 0)) {
			t.Errorf("class %q has waiting jobs and idle workers", c.key)
		}
	}
	reserved, shared := 0, 0
	for _, w := range p.workers {
		reserved += w.reserved.Len()
	}
	for _, c := range p.classes {
		shared += c.reserved.Len()
	}
	if reserved != shared || reserved != p.reserved {
		t.Errorf("%d jobs are reserved, %d by class, counted as %d", reserved, shared, p.reserved)
	}
	queued += reserved
	for _, e := range p.expected.byName {
		queued += len(e.jobs)
	}
	if queued != p.queued {
		t.Errorf("%d jobs are in queues, counted as %d", queued, p.queued)
	}
}

// checkUsages recounts the slots and jobs of each client.
func checkUsages(t *testing.T, p *Pool) {
	t.Helper()
	held, jobs := map[string]int{}, map[string]int{}
	for _, l := range p.leases {
		held[l.client] += l.slots
	}
	for _, j := range p.jobs {
		jobs[j.client]++
		if j.isCounted {
			held[j.client] += j.occupancy.slots
		}
		if j.usage != p.usages.byClient[j.client] {
			t.Errorf("job %d has a forgotten usage", j.id)
		}
	}
	for client, u := range p.usages.byClient {
		if u.held != held[client] || u.jobs.Len() != jobs[client] {
			t.Errorf("client %s has %d slots and %d jobs, counted as %d and %d", client, held[client], jobs[client], u.held, u.jobs.Len())
		}
	}
}
