package fsm

import (
	"iter"
	"slices"
)

// costTable holds the measured durations of builds.
type costTable struct {
	records table[*Cost]

	byUse table[*Cost] // by pool, least recently measured first
}

func newCostTable() costTable {
	return costTable{records: newTable(costLess), byUse: newTable(costUseLess)}
}

func (t *costTable) clone() costTable {
	return costTable{records: t.records.clone(), byUse: t.byUse.clone()}
}

func (t *costTable) compare(fresh *costTable) []indexCheck {
	return []indexCheck{
		{"costs by use", sameItems(t.byUse.all(), fresh.byUse.all(), equalTo[Cost])},
	}
}

func (t *costTable) get(key *Cost) (*Cost, bool) { return t.records.get(key) }

// ofPool returns the records of a pool. An empty name means all pools.
func (t *costTable) ofPool(pool string) iter.Seq[*Cost] {
	return takeWhile(t.records.ascendFrom(&Cost{Pool: pool}), func(c *Cost) bool { return pool == "" || c.Pool == pool })
}

// replace overwrites old with next, which has the same key. old is nil if the key is new.
func (t *costTable) replace(old, next *Cost) {
	if old != nil {
		t.byUse.del(old)
	}
	t.records.set(next)
	t.byUse.set(next)
}

// load adds a record. It is fastest if the records come in order.
func (t *costTable) load(c *Cost) {
	t.records.load(c)
	t.byUse.set(c)
}

func (t *costTable) remove(c *Cost) {
	t.records.del(c)
	t.byUse.del(c)
}

// removeOldest removes the least recently measured record of a pool, which must have one.
func (t *costTable) removeOldest(pool string) {
	for oldest := range t.byUse.ascendFrom(&Cost{Pool: pool}) {
		t.remove(oldest)
		break
	}
}

// removePool removes all records of a pool, and returns their number.
func (t *costTable) removePool(pool string) int {
	gone := slices.Collect(t.ofPool(pool))
	for _, c := range gone {
		t.remove(c)
	}
	return len(gone)
}

// rewind adjusts the records when the cluster's time is set back. It does not update the index.
func (t *costTable) rewind(change timeChange) {
	for _, old := range slices.Collect(t.records.all()) {
		c := *old
		change.clampToNow(&c.Used)
		t.records.set(&c)
	}
}
