package fsm

import (
	"iter"
	"math"
	"slices"
)

// hintTable records which workers have built with which cache hints, and which hints waiting jobs have.
type hintTable struct {
	records table[*Hint] // by pool, hint and worker

	byUse    table[*Hint]        // by pool, least recently used first
	byWorker table[*Hint]        // by pool and worker
	latest   table[*Hint]        // by pool and hint, the most recently used first
	pending  table[*pendingHint] // counts of waiting jobs, by pool and hint
}

// pendingHint counts the waiting jobs of a pool that have a hint.
type pendingHint struct {
	pool, hint string
	jobs       int
}

func newHintTable() hintTable {
	return hintTable{
		records:  newTable(hintLess),
		byUse:    newTable(hintUseLess),
		byWorker: newTable(hintWorkerLess),
		latest:   newTable(hintLatestLess),
		pending:  newTable(pendingLess),
	}
}

func (t *hintTable) clone() hintTable {
	return hintTable{
		records:  t.records.clone(),
		byUse:    t.byUse.clone(),
		byWorker: t.byWorker.clone(),
		latest:   t.latest.clone(),
		pending:  t.pending.clone(),
	}
}

func (t *hintTable) compare(fresh *hintTable) []indexCheck {
	return []indexCheck{
		{"pending hints", sameItems(t.pending.all(), fresh.pending.all(), equalTo[pendingHint])},
		{"hints by use", sameItems(t.byUse.all(), fresh.byUse.all(), equalTo[Hint])},
		{"hints by worker", sameItems(t.byWorker.all(), fresh.byWorker.all(), equalTo[Hint])},
		{"latest workers of hints", sameItems(t.latest.all(), fresh.latest.all(), equalTo[Hint])},
	}
}

func (t *hintTable) get(pool, hint, worker string) (*Hint, bool) {
	return t.records.get(&Hint{Pool: pool, Hint: hint, Worker: worker})
}

// latestUses returns the records of a hint, the most recently used first.
func (t *hintTable) latestUses(pool, hint string) iter.Seq[*Hint] {
	latest := t.latest.ascendFrom(&Hint{Pool: pool, Hint: hint, Used: math.MaxInt64})
	return takeWhile(latest, func(h *Hint) bool { return h.Pool == pool && h.Hint == hint })
}

// set adds a record, or overwrites one with the same latest use. For another use, call replace.
func (t *hintTable) set(h *Hint) {
	t.records.set(h)
	t.index(h)
}

// load is like set, but faster if the records come in order.
func (t *hintTable) load(h *Hint) {
	t.records.load(h)
	t.index(h)
}

func (t *hintTable) index(h *Hint) {
	t.byUse.set(h)
	t.latest.set(h)
	t.byWorker.set(h)
}

// replace overwrites old with next, which has the same pool, hint and worker.
func (t *hintTable) replace(old, next *Hint) {
	t.byUse.del(old)
	t.latest.del(old)
	t.set(next)
}

func (t *hintTable) remove(h *Hint) {
	t.records.del(h)
	t.byUse.del(h)
	t.latest.del(h)
	t.byWorker.del(h)
}

// removeOldest removes the least recently used record of a pool, which must have one.
func (t *hintTable) removeOldest(pool string) {
	for oldest := range t.byUse.ascendFrom(&Hint{Pool: pool}) {
		t.remove(oldest)
		break
	}
}

// removeWorker removes all records of a worker, and returns their number.
func (t *hintTable) removeWorker(pool, worker string) int {
	isOwn := func(h *Hint) bool { return h.Pool == pool && h.Worker == worker }
	gone := slices.Collect(takeWhile(t.byWorker.ascendFrom(&Hint{Pool: pool, Worker: worker}), isOwn))
	for _, h := range gone {
		t.remove(h)
	}
	return len(gone)
}

// rewind adjusts the records when the cluster's time is set back. It does not update the indexes.
func (t *hintTable) rewind(change timeChange) {
	for _, old := range slices.Collect(t.records.all()) {
		h := *old
		change.clampToNow(&h.Used, &h.Earlier.Used)
		t.records.set(&h)
	}
}

func (t *hintTable) isKnown(pool, hint string) bool {
	for h := range t.records.ascendFrom(&Hint{Pool: pool, Hint: hint}) {
		return h.Pool == pool && h.Hint == hint
	}
	return false
}

func (t *hintTable) isPending(pool, hint string) bool {
	_, ok := t.pending.get(&pendingHint{pool: pool, hint: hint})
	return ok
}

func (t *hintTable) countPending(pool, hint string, delta int) {
	if hint == "" {
		return
	}
	n := &pendingHint{pool: pool, hint: hint, jobs: delta}
	if old, ok := t.pending.get(n); ok {
		n.hint = old.hint
		n.jobs += old.jobs
	}
	if n.jobs == 0 {
		t.pending.del(n)
		return
	}
	t.pending.set(n)
}

// intern returns the state's own string for a known hint, so that a million jobs with one
// hint share it.
func (t *hintTable) intern(pool, hint string) string {
	if hint == "" {
		return ""
	}
	if n, ok := t.pending.get(&pendingHint{pool: pool, hint: hint}); ok {
		return n.hint
	}
	for h := range t.records.ascendFrom(&Hint{Pool: pool, Hint: hint}) {
		if h.Pool == pool && h.Hint == hint {
			return h.Hint
		}
		break
	}
	return hint
}
