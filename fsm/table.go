package fsm

import (
	"cmp"
	"iter"
	"sort"

	"github.com/tidwall/btree"
)

// table is an ordered set of items that contain their keys, stored in a B-tree. copyTable takes O(1):
// afterwards, the original and the copy each duplicate the tree nodes that they change. The trees
// need no locks, because readers never write to nodes, and only one goroutine writes.
type table[T any] struct{ t itemTree[T] }

// itemTree and keyTree hide btree's types from the packages that import fsm. Otherwise each of them would
// compile all of btree's methods again, for every type of table in State, which takes seconds.
// For the same reason, no method of table or dict names those types.
type itemTree[T any] interface {
	Len() int
	Less(a, b T) bool
	Get(key T) (T, bool)
	GetAt(index int) (T, bool)
	Set(item T) (T, bool)
	Load(item T) (T, bool)
	Delete(key T) (T, bool)
	Min() (T, bool)
	Max() (T, bool)
	Scan(yield func(T) bool)
	Ascend(from T, yield func(T) bool)
	Descend(from T, yield func(T) bool)
}

func newTable[T any](less func(a, b T) bool) table[T] {
	return table[T]{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

func copyTable[T any](t table[T]) table[T] { return table[T]{t.t.(*btree.BTreeG[T]).Copy()} }

func (t table[T]) len() int            { return t.t.Len() }
func (t table[T]) get(key T) (T, bool) { return t.t.Get(key) }
func (t table[T]) set(item T)          { t.t.Set(item) }
func (t table[T]) load(item T)         { t.t.Load(item) } // like set, but faster if the item has the highest key
func (t table[T]) del(key T)           { t.t.Delete(key) }
func (t table[T]) min() (T, bool)      { return t.t.Min() }
func (t table[T]) all() iter.Seq[T]    { return t.t.Scan }
func (t table[T]) ascendFrom(key T) iter.Seq[T] {
	return func(yield func(T) bool) { t.t.Ascend(key, yield) }
}
func (t table[T]) descendFrom(key T) iter.Seq[T] {
	return func(yield func(T) bool) { t.t.Descend(key, yield) }
}

// rank returns the number of items before key, in O(log² n).
func (t table[T]) rank(key T) int {
	return sort.Search(t.t.Len(), func(i int) bool {
		item, _ := t.t.GetAt(i)
		return !t.t.Less(item, key)
	})
}

// dict is an ordered map that is copied in the same way as a table.
type dict[K cmp.Ordered, V any] struct{ m keyTree[K, V] }

type keyTree[K cmp.Ordered, V any] interface {
	Len() int
	Get(key K) (V, bool)
	Set(key K, value V) (V, bool)
	Load(key K, value V) (V, bool)
	Delete(key K) (V, bool)
	Min() (K, V, bool)
	Max() (K, V, bool)
	Scan(yield func(K, V) bool)
	Reverse(yield func(K, V) bool)
	Ascend(from K, yield func(K, V) bool)
	Descend(from K, yield func(K, V) bool)
}

func newDict[K cmp.Ordered, V any]() dict[K, V] {
	return dict[K, V]{btree.NewMap[K, V](0)}
}

func copyDict[K cmp.Ordered, V any](d dict[K, V]) dict[K, V] {
	return dict[K, V]{d.m.(*btree.Map[K, V]).Copy()}
}

func (d dict[K, V]) len() int             { return d.m.Len() }
func (d dict[K, V]) get(key K) (V, bool)  { return d.m.Get(key) }
func (d dict[K, V]) set(key K, value V)   { d.m.Set(key, value) }
func (d dict[K, V]) load(key K, value V)  { d.m.Load(key, value) }
func (d dict[K, V]) del(key K)            { d.m.Delete(key) }
func (d dict[K, V]) all() iter.Seq2[K, V] { return d.m.Scan }

func (d dict[K, V]) values() iter.Seq[V] {
	return func(yield func(V) bool) {
		d.m.Scan(func(_ K, value V) bool { return yield(value) })
	}
}

// takeWhile yields items until belongs returns false.
func takeWhile[T any](items iter.Seq[T], belongs func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		for item := range items {
			if !belongs(item) || !yield(item) {
				return
			}
		}
	}
}
