package fsm

import (
	"encoding/binary"
	"iter"
)

// keyTable holds request keys in the order of keyLess. Keys are random, so a search meets records that are
// not in the processor's cache. Each entry therefore repeats enough of its key to decide most comparisons.
type keyTable struct{ entries table[keyEntry] }

type keyEntry struct {
	client string
	prefix uint64 // the first bytes of the id, padded with zeros, as a big-endian number
	key    *requestKey
}

func entryOf(k *requestKey) keyEntry {
	var prefix [8]byte
	copy(prefix[:], k.id)
	return keyEntry{client: k.client, prefix: binary.BigEndian.Uint64(prefix[:]), key: k}
}

func keyEntryLess(a, b keyEntry) bool {
	switch {
	case a.client != b.client:
		return a.client < b.client
	case a.prefix != b.prefix:
		return a.prefix < b.prefix
	default:
		return a.key.id < b.key.id
	}
}

func newKeyTable() keyTable { return keyTable{newTable(keyEntryLess)} }

func (t keyTable) copy() keyTable    { return keyTable{t.entries.copy()} }
func (t keyTable) len() int          { return t.entries.len() }
func (t keyTable) set(k *requestKey) { t.entries.set(entryOf(k)) }
func (t keyTable) del(k *requestKey) { t.entries.del(entryOf(k)) }

func (t keyTable) get(client, id string) (*requestKey, bool) {
	e, ok := t.entries.get(entryOf(&requestKey{client: client, id: id}))
	return e.key, ok
}

func (t keyTable) all() iter.Seq[*requestKey] {
	return func(yield func(*requestKey) bool) {
		for e := range t.entries.all() {
			if !yield(e.key) {
				return
			}
		}
	}
}
