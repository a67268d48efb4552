package fsm

import (
	"cmp"
	"hash/maphash"
	"iter"
	"slices"
)

// keySet finds request keys by client and id. Every submit looks for one among up to a million,
// and nearly always finds nothing. A tree would read a dozen places in memory; this set reads
// two or three. It has no order, so a snapshot sorts the keys.
//
// Copies share pages and slots. Each of these has the generation of the set that made it, and a
// later set copies it before it changes it.
//
// The hash is different in each process, so that no client can fill a single slot. The result
// does not depend on it.
type keySet struct {
	seed  maphash.Seed
	pages [256]*keyPage // by the first byte of the hash
	made  uint64        // generation of the set
	count int
}

type keyPage struct {
	made  uint64
	slots [256]keySlot // by the second byte
}

type keySlot struct {
	made uint64
	keys []hashedKey
}

type hashedKey struct {
	hash uint64
	*requestKey
}

func newKeySet() keySet { return keySet{seed: maphash.MakeSeed()} }

// copy takes O(1). Both sets get new generations, so neither changes what the other can see.
func (s *keySet) copy() keySet {
	s.made++
	return *s
}

func (s *keySet) len() int { return s.count }

func (s *keySet) get(client, id string) (*requestKey, bool) {
	hash := s.hash(client, id)
	page := s.pages[hash>>56]
	if page == nil {
		return nil, false
	}
	for _, k := range page.slots[byte(hash>>48)].keys {
		if k.hash == hash && k.client == client && k.id == id {
			return k.requestKey, true
		}
	}
	return nil, false
}

// add adds a key, which the set must not have.
func (s *keySet) add(k *requestKey) {
	hash := s.hash(k.client, k.id)
	slot := s.change(hash)
	slot.keys = append(slot.keys, hashedKey{hash, k})
	s.count++
}

func (s *keySet) del(k *requestKey) {
	hash := s.hash(k.client, k.id)
	slot := s.change(hash)
	before := len(slot.keys)
	slot.keys = slices.DeleteFunc(slot.keys, func(o hashedKey) bool {
		return o.hash == hash && o.client == k.client && o.id == k.id
	})
	s.count -= before - len(slot.keys)
}

// change returns the slot of a hash for changes.
func (s *keySet) change(hash uint64) *keySlot {
	page := s.pages[hash>>56]
	if page == nil || page.made != s.made {
		next := new(keyPage)
		if page != nil {
			*next = *page
		}
		next.made = s.made
		page, s.pages[hash>>56] = next, next
	}
	slot := &page.slots[byte(hash>>48)]
	if slot.made != s.made {
		slot.made, slot.keys = s.made, slices.Clone(slot.keys)
	}
	return slot
}

func (s *keySet) hash(client, id string) uint64 {
	return 31*maphash.String(s.seed, client) + maphash.String(s.seed, id)
}

// sorted returns all keys, by client and id. It sorts while it iterates, because sorting a
// million keys at once would delay commits by half a second.
func (s *keySet) sorted() iter.Seq[*requestKey] {
	all := make([]*requestKey, 0, s.count)
	for _, page := range s.pages {
		if page == nil {
			continue
		}
		for i := range page.slots {
			for _, k := range page.slots[i].keys {
				all = append(all, k.requestKey)
			}
		}
	}
	return func(yield func(*requestKey) bool) { inOrder(all, yield) }
}

// sortAtOnce is how many keys are sorted at once.
const sortAtOnce = 1 << 12

// inOrder is a quicksort that yields the lower part before it sorts the upper one.
func inOrder(keys []*requestKey, yield func(*requestKey) bool) bool {
	for len(keys) > sortAtOnce {
		pivot := middle(keys[0], keys[len(keys)/2], keys[len(keys)-1])
		lower := 0
		for i, k := range keys {
			if keyLess(k, pivot) {
				keys[lower], keys[i] = k, keys[lower]
				lower++
			}
		}
		if !inOrder(keys[:lower], yield) {
			return false
		}
		keys = keys[lower:]
	}
	slices.SortFunc(keys, compareKeys)
	for _, k := range keys {
		if !yield(k) {
			return false
		}
	}
	return true
}

func middle(a, b, c *requestKey) *requestKey {
	three := []*requestKey{a, b, c}
	slices.SortFunc(three, compareKeys)
	return three[1]
}

func compareKeys(a, b *requestKey) int {
	return cmp.Or(cmp.Compare(a.client, b.client), cmp.Compare(a.id, b.id))
}
