package fsm

import (
	"iter"
	"slices"
)

// capabilityTable holds the capabilities, both valid and revoked.
type capabilityTable struct {
	records   dict[uint64, *Capability] // by number
	last      uint64                    // the highest number that was assigned
	adminMade bool                      // an admin capability exists or existed
	usesSince int64                     // since when uses are recorded; 0: not yet

	byToken dict[string, uint64]     // numbers, by the hash of the secret
	revoked table[revokedCapability] // by the time of revocation
	admins  int                      // valid admin capabilities
}

type revokedCapability struct {
	at     int64
	number uint64
}

func newCapabilityTable() capabilityTable {
	return capabilityTable{
		records: newDict[uint64, *Capability](),
		byToken: newDict[string, uint64](),
		revoked: newTable(revokedLess),
	}
}

func (t *capabilityTable) clone() capabilityTable {
	c := *t
	c.records = t.records.clone()
	c.byToken = t.byToken.clone()
	c.revoked = t.revoked.clone()
	return c
}

func (t *capabilityTable) compare(fresh *capabilityTable) []indexCheck {
	return []indexCheck{
		{"count of valid admin capabilities", t.admins == fresh.admins},
		{"capabilities by secret", samePairs(t.byToken.all(), fresh.byToken.all())},
		{"revoked capabilities", sameItems(t.revoked.all(), fresh.revoked.all(), isIdentical)},
	}
}

// all returns the capabilities, the oldest first.
func (t *capabilityTable) all() iter.Seq[*Capability] { return t.records.values() }

func (t *capabilityTable) get(number uint64) (*Capability, bool) { return t.records.get(number) }

func (t *capabilityTable) getByToken(sha256 []byte) (*Capability, bool) {
	number, ok := t.byToken.get(string(sha256))
	if !ok {
		return nil, false
	}
	return t.records.get(number)
}

// assignNumber gives the next number and its id to a capability that is about to be added.
func (t *capabilityTable) assignNumber(cp *Capability) {
	t.last++
	cp.number = t.last
	cp.ID = capabilityID(t.last)
}

func (t *capabilityTable) add(cp *Capability) {
	t.records.set(cp.number, cp)
	t.byToken.set(string(cp.Token[:]), cp.number)
	if cp.Revoked != 0 {
		t.revoked.set(revokedCapability{cp.Revoked, cp.number})
	}
	if cp.isValidAdmin() {
		t.admins++
		t.adminMade = true
	}
}

// makeRoom removes the oldest revoked capability if there are too many.
func (t *capabilityTable) makeRoom() *Refusal {
	if t.records.len() < MaxCapability {
		return nil
	}
	oldest, ok := t.revoked.min()
	if !ok {
		return refusal(Full, "the cluster has reached its limit of %d capabilities; revoke unused ones with weir cap revoke", t.records.len())
	}
	cp, _ := t.records.get(oldest.number)
	t.revoked.del(oldest)
	t.byToken.del(string(cp.Token[:]))
	t.records.del(cp.number)
	return nil
}

// revoke replaces a capability with a revoked copy.
func (t *capabilityTable) revoke(cp *Capability, now int64) {
	if cp.isValidAdmin() {
		t.admins--
	}
	next := *cp
	next.Revoked = max(now, 1)
	t.add(&next)
}

// replace stores a changed copy of a capability. Its token, kind and revocation must be the same.
func (t *capabilityTable) replace(next Capability) { t.records.set(next.number, &next) }

// setOrigin records the cluster that a capability comes from. An empty id means this cluster.
func (t *capabilityTable) setOrigin(cp *Capability, cluster string) {
	next := *cp
	next.fromCluster = cluster
	t.records.set(next.number, &next)
}

// rewind adjusts the records when the cluster's time is set back. It does not update the indexes.
// Dates of expiry stay, so that a capability that wrong clocks have made expire works again.
func (t *capabilityTable) rewind(change timeChange) {
	change.clampToNow(&t.usesSince)
	for _, old := range slices.Collect(t.all()) {
		c := *old
		change.clampToNow(&c.Created, &c.Revoked, &c.Used)
		t.records.set(c.number, &c)
	}
}
