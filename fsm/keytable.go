package fsm

import "slices"

// keyTable holds the request keys of recent submits.
type keyTable struct {
	records      table[*requestKey]
	completeFrom int64 // keys from before this time may be missing, because time was set back

	byAge  table[*requestKey] // oldest first
	counts dict[string, int]  // number of keys, by client
}

func newKeyTable() keyTable {
	return keyTable{
		records: newTable(keyLess),
		byAge:   newTable(keyAgeLess),
		counts:  newDict[string, int](),
	}
}

func (t *keyTable) clone() keyTable {
	c := *t
	c.records = t.records.clone()
	c.byAge = t.byAge.clone()
	c.counts = t.counts.clone()
	return c
}

func (t *keyTable) compare(fresh *keyTable) []indexCheck {
	return []indexCheck{
		{"request keys by age", sameItems(t.byAge.all(), fresh.byAge.all(), equalTo[requestKey])},
		{"request keys by client", samePairs(t.counts.all(), fresh.counts.all())},
	}
}

func (t *keyTable) get(client, id string) (*requestKey, bool) {
	return t.records.get(&requestKey{client: client, id: id})
}

func (t *keyTable) oldest() (*requestKey, bool) { return t.byAge.min() }

func (t *keyTable) countOf(client string) int {
	n, _ := t.counts.get(client)
	return n
}

func (t *keyTable) add(k *requestKey) {
	t.records.set(k)
	t.byAge.load(k)
	n, _ := t.counts.get(k.client)
	t.counts.set(k.client, n+1)
}

// renew replaces a key with a copy, because snapshots may share the original.
func (t *keyTable) renew(old *requestKey, job JobID, made int64) {
	next := *old
	next.job = job
	next.made = made
	t.remove(old)
	t.add(&next)
}

func (t *keyTable) remove(k *requestKey) {
	t.byAge.del(k)
	t.records.del(k)
	if n, _ := t.counts.get(k.client); n > 1 {
		t.counts.set(k.client, n-1)
	} else {
		t.counts.del(k.client)
	}
}

// removeClient removes the request keys of a removed client, so that a later client with its name
// does not get its jobs. It scans all clients' keys, because clients are rarely removed.
func (t *keyTable) removeClient(client string) {
	if t.countOf(client) == 0 {
		return
	}
	for _, k := range slices.Collect(t.byAge.all()) {
		if k.client == client {
			t.remove(k)
		}
	}
}

// rewind adjusts the records when the cluster's time is set back. It does not update the indexes.
// A key must stay until a repeated submit would be refused as too old, even if the client's clock is ahead.
func (t *keyTable) rewind(change timeChange) {
	for _, old := range slices.Collect(t.records.all()) {
		k := *old
		k.made = min(k.made, change.to+MaxKeySkew)
		t.records.set(&k)
	}
}
