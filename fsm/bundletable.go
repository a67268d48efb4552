package fsm

import (
	"iter"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// bundleTable holds the records of stored files, and which saved caches were cleared.
type bundleTable struct {
	records dict[string, *Bundle] // by id
	cleared table[clearedCaches]

	byKey       table[*Bundle]
	byExpiry    table[*Bundle]           // bundles that no job needs, by expiry time
	pins        dict[string, int]        // by bundle id: the number of references from unfinished jobs
	storageUse  dict[string, StorageUse] // by pool and client
	nodeStorage StorageUse
}

func newBundleTable() bundleTable {
	return bundleTable{
		records:    newDict[string, *Bundle](),
		cleared:    newTable(clearedLess),
		byKey:      newTable(bundleKeyLess),
		byExpiry:   newTable(bundleExpiryLess),
		pins:       newDict[string, int](),
		storageUse: newDict[string, StorageUse](),
	}
}

func (t *bundleTable) clone() bundleTable {
	c := *t
	c.records = t.records.clone()
	c.cleared = t.cleared.clone()
	c.byKey = t.byKey.clone()
	c.byExpiry = t.byExpiry.clone()
	c.pins = t.pins.clone()
	c.storageUse = t.storageUse.clone()
	return c
}

func (t *bundleTable) compare(fresh *bundleTable) []indexCheck {
	return []indexCheck{
		{"bundles by key", sameItems(t.byKey.all(), fresh.byKey.all(), equalTo[Bundle])},
		{"bundles by expiry", sameItems(t.byExpiry.all(), fresh.byExpiry.all(), equalTo[Bundle])},
		{"pins of bundles", samePairs(t.pins.all(), fresh.pins.all())},
		{"use of storage", samePairs(t.storageUse.all(), fresh.storageUse.all()) && t.nodeStorage == fresh.nodeStorage},
	}
}

func (t *bundleTable) get(id string) (*Bundle, bool) { return t.records.get(id) }

// inKeyOrder returns the bundles by key, starting at first and stopping at the first key for
// which matches returns false.
func (t *bundleTable) inKeyOrder(first bundleKey, matches func(bundleKey) bool) iter.Seq[*Bundle] {
	return takeWhile(t.byKey.ascendFrom(&Bundle{key: first}), func(b *Bundle) bool { return matches(b.key) })
}

// ofPool returns a pool's bundles of the given kinds.
func (t *bundleTable) ofPool(pool string, kinds ...pb.BundleKind) (all []*Bundle) {
	for _, kind := range kinds {
		all = slices.AppendSeq(all, t.inKeyOrder(bundleKey{kind: kind, pool: pool}, func(k bundleKey) bool {
			return k.kind == kind && k.pool == pool
		}))
	}
	return all
}

// add adds a new record, whose expiry time must be set.
func (t *bundleTable) add(b *Bundle) {
	t.records.set(b.Id, b)
	t.byKey.set(b)
	if b.expires != 0 {
		t.byExpiry.set(b)
	}
	t.countStorage(b, +1)
}

func (t *bundleTable) remove(b *Bundle) {
	t.records.del(b.Id)
	t.byKey.del(b)
	t.byExpiry.del(b)
	t.countStorage(b, -1)
}

func (t *bundleTable) countStorage(b *Bundle, delta int) {
	key := b.Pool + "/" + b.Client
	if use := t.storageOf(b.Pool, b.Client).plus(b, delta); use.Bundles > 0 {
		t.storageUse.set(key, use)
	} else {
		t.storageUse.del(key)
	}
	if !b.InBucket {
		t.nodeStorage = t.nodeStorage.plus(b, delta)
	}
}

func (t *bundleTable) storageOf(pool, client string) StorageUse {
	use, _ := t.storageUse.get(pool + "/" + client)
	return use
}

// isPinned reports whether an unfinished job needs a bundle.
func (t *bundleTable) isPinned(id string) bool {
	_, ok := t.pins.get(id)
	return ok
}

// countPins adds delta to the number of references to a bundle. The caller then updates the bundle's expiry.
func (t *bundleTable) countPins(id string, delta int) {
	n, _ := t.pins.get(id)
	n += delta
	if n > 0 {
		t.pins.set(id, n)
	} else {
		t.pins.del(id)
	}
}

// rewind adjusts the times of bundles when the cluster's time is set back. It does not
// update the indexes.
func (t *bundleTable) rewind(change timeChange) {
	for _, b := range slices.Collect(t.records.values()) {
		if b.UsedMs > change.to {
			t.records.set(b.Id, b.withChange(func(m *pb.Bundle) { change.clampToNow(&m.CreatedMs, &m.UsedMs) }))
		}
	}
}

func (t *bundleTable) clearedAt(pool, scope string) LeaseID {
	c, _ := t.cleared.get(clearedCaches{pool: pool, scope: scope})
	return c.lease
}

// clearedByName returns the caches of a scope that were cleared by name since the whole scope was
// last cleared.
func (t *bundleTable) clearedByName(pool, scope string) []clearedCaches {
	first := clearedCaches{pool: pool, scope: scope, name: "\x00"}
	return slices.Collect(takeWhile(t.cleared.ascendFrom(first), func(c clearedCaches) bool { return c.pool == pool && c.scope == scope }))
}

func (t *bundleTable) clearedInPool(pool string) iter.Seq[clearedCaches] {
	return takeWhile(t.cleared.ascendFrom(clearedCaches{pool: pool}), func(c clearedCaches) bool { return c.pool == pool })
}

func (t *bundleTable) markCleared(c clearedCaches) { t.cleared.set(c) }

func (t *bundleTable) forgetClearedInScope(pool, scope string) {
	for _, c := range t.clearedByName(pool, scope) {
		t.cleared.del(c)
	}
	t.cleared.del(clearedCaches{pool: pool, scope: scope})
}

func (t *bundleTable) forgetClearedInPool(pool string) {
	for _, c := range slices.Collect(t.clearedInPool(pool)) {
		t.cleared.del(c)
	}
}
