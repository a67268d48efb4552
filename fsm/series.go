package fsm

import "iter"

// series is an ordered map for keys that count up, such as those of jobs and leases. It is a
// trie of arrays, so it needs no search, and a key takes only the memory of its value. A key
// with the zero value of V does not exist.
//
// Copies share nodes. Each node has the generation of the series that made it, and a later
// series copies it before it changes it.
type series[K ~uint64, V comparable] struct {
	root  *seriesNode[V] // nil: empty
	level uint           // of the root; leaves have 0
	made  uint64         // generation of the series
	count int
}

// A node has up to seriesFan children or values.
const (
	seriesBits = 6
	seriesFan  = 1 << seriesBits
	seriesTop  = (64 - 1) / seriesBits // every key fits below this level
)

type seriesNode[V comparable] struct {
	made  uint64
	used  int              // number of children or values
	nodes []*seriesNode[V] // children, unless it is a leaf
	items []V              // values, if it is a leaf
}

// place returns the index for a key in the nodes of a level.
func place(key uint64, level uint) int { return int(key >> (level * seriesBits) % seriesFan) }

// copy takes O(1). Both series get new generations, so neither changes what the other can see.
func (s *series[K, V]) copy() series[K, V] {
	s.made++
	return *s
}

func (s *series[K, V]) len() int { return s.count }

func (s *series[K, V]) get(key K) (value V, ok bool) {
	n := s.root
	if !s.spans(key) {
		return value, false
	}
	for level := s.level; level > 0 && n != nil; level-- {
		n = n.nodes[place(uint64(key), level)]
	}
	if n == nil {
		return value, false
	}
	found := n.items[place(uint64(key), 0)]
	return found, found != value
}

// spans reports whether a key fits below the root.
func (s *series[K, V]) spans(key K) bool {
	return s.level == seriesTop || uint64(key)>>((s.level+1)*seriesBits) == 0
}

// set sets a key to a value, which must not be zero.
func (s *series[K, V]) set(key K, value V) {
	for !s.spans(key) {
		if s.root != nil {
			n := s.node(s.level + 1)
			n.nodes[0], n.used = s.root, 1
			s.root = n
		}
		s.level++
	}
	at := &s.root
	for level := s.level; level > 0; level-- {
		n := s.own(at, level)
		at = &n.nodes[place(uint64(key), level)]
		if *at == nil {
			n.used++
		}
	}
	var none V
	leaf := s.own(at, 0)
	item := &leaf.items[place(uint64(key), 0)]
	if *item == none {
		leaf.used++
		s.count++
	}
	*item = value
}

// own returns a node that only this series has.
func (s *series[K, V]) own(at **seriesNode[V], level uint) *seriesNode[V] {
	old := *at
	if old != nil && old.made == s.made {
		return old
	}
	n := s.node(level)
	if old != nil {
		n.used = old.used
		copy(n.nodes, old.nodes)
		copy(n.items, old.items)
	}
	*at = n
	return n
}

// node returns an empty node, with one allocation.
func (s *series[K, V]) node(level uint) *seriesNode[V] {
	if level > 0 {
		n := new(struct {
			seriesNode[V]
			room [seriesFan]*seriesNode[V]
		})
		n.made, n.nodes = s.made, n.room[:]
		return &n.seriesNode
	}
	n := new(struct {
		seriesNode[V]
		room [seriesFan]V
	})
	n.made, n.items = s.made, n.room[:]
	return &n.seriesNode
}

// del removes a key, and nodes that are then empty.
func (s *series[K, V]) del(key K) {
	if _, ok := s.get(key); !ok {
		return
	}
	s.count--
	var path [seriesTop + 1]**seriesNode[V]
	at := &s.root
	for level := s.level; level > 0; level-- {
		path[level] = at
		at = &s.own(at, level).nodes[place(uint64(key), level)]
	}
	var none V
	leaf := s.own(at, 0)
	leaf.items[place(uint64(key), 0)] = none
	leaf.used--
	for level := uint(0); (*at).used == 0; level++ {
		*at = nil
		if level == s.level {
			return
		}
		at = path[level+1]
		(*at).used--
	}
}

// all returns all keys and values, in order.
func (s *series[K, V]) all() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) { s.root.up(0, s.level, func(k uint64, v V) bool { return yield(K(k), v) }) }
}

func (n *seriesNode[V]) up(first uint64, level uint, yield func(uint64, V) bool) bool {
	if n == nil {
		return true
	}
	var none V
	for i, v := range n.items {
		if v != none && !yield(first+uint64(i), v) {
			return false
		}
	}
	for i, below := range n.nodes {
		if !below.up(first+uint64(i)<<(level*seriesBits), level-1, yield) {
			return false
		}
	}
	return true
}

// down returns keys and values from a key on, the highest first.
func (s *series[K, V]) down(from K) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		s.root.down(uint64(from), 0, s.level, func(k uint64, v V) bool { return yield(K(k), v) })
	}
}

func (n *seriesNode[V]) down(from, first uint64, level uint, yield func(uint64, V) bool) bool {
	if n == nil {
		return true
	}
	var none V
	for i := seriesFan - 1; i >= 0; i-- {
		key := first + uint64(i)<<(level*seriesBits)
		switch {
		case key > from:
		case level > 0:
			if !n.nodes[i].down(from, key, level-1, yield) {
				return false
			}
		case n.items[i] != none && !yield(key, n.items[i]):
			return false
		}
	}
	return true
}

func (s *series[K, V]) values() iter.Seq[V] {
	return func(yield func(V) bool) { s.root.up(0, s.level, func(_ uint64, v V) bool { return yield(v) }) }
}

// last returns the highest key, or 0.
func (s *series[K, V]) last() (key K) {
	for k := range s.down(^K(0)) {
		return k
	}
	return 0
}
