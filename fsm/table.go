package fsm

import (
	"cmp"
	"iter"
	"sort"

	"github.com/tidwall/btree"
)

// table is an ordered set of items that contain their keys, stored in a B-tree. clone takes O(1):
// afterwards, the original and the copy each duplicate the tree nodes that they change. The trees
// need no locks, because readers never write to nodes, and only one goroutine writes.
//
// table and dict are interfaces only to hide their code from the packages that import fsm. Otherwise each
// of those would compile it again, with all of btree, for every type of table in State, which takes seconds.
type table[T any] interface {
	clone() table[T]
	len() int
	get(key T) (T, bool)
	set(item T)
	load(item T) // like set, but faster if the item has the highest key
	del(key T)
	min() (T, bool)
	max() (T, bool)
	rank(key T) int // the number of items before key, in O(log² n)
	all() iter.Seq[T]
	ascendFrom(key T) iter.Seq[T]
	descendFrom(key T) iter.Seq[T]
}

type treeTable[T any] struct{ tree *btree.BTreeG[T] }

func newTable[T any](less func(a, b T) bool) table[T] {
	return treeTable[T]{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

func (t treeTable[T]) clone() table[T]     { return treeTable[T]{t.tree.Copy()} }
func (t treeTable[T]) len() int            { return t.tree.Len() }
func (t treeTable[T]) get(key T) (T, bool) { return t.tree.Get(key) }
func (t treeTable[T]) set(item T)          { t.tree.Set(item) }
func (t treeTable[T]) load(item T)         { t.tree.Load(item) }
func (t treeTable[T]) del(key T)           { t.tree.Delete(key) }
func (t treeTable[T]) min() (T, bool)      { return t.tree.Min() }
func (t treeTable[T]) max() (T, bool)      { return t.tree.Max() }
func (t treeTable[T]) all() iter.Seq[T]    { return t.tree.Scan }

func (t treeTable[T]) ascendFrom(key T) iter.Seq[T] {
	return func(yield func(T) bool) { t.tree.Ascend(key, yield) }
}

func (t treeTable[T]) descendFrom(key T) iter.Seq[T] {
	return func(yield func(T) bool) { t.tree.Descend(key, yield) }
}

func (t treeTable[T]) rank(key T) int {
	return sort.Search(t.tree.Len(), func(i int) bool {
		item, _ := t.tree.GetAt(i)
		return !t.tree.Less(item, key)
	})
}

// dict is an ordered map that is copied in the same way as a table.
type dict[K cmp.Ordered, V any] interface {
	clone() dict[K, V]
	len() int
	get(key K) (V, bool)
	set(key K, value V)
	load(key K, value V)
	del(key K)
	min() (K, V, bool)
	max() (K, V, bool)
	all() iter.Seq2[K, V]
	values() iter.Seq[V]
	ascendFrom(key K) iter.Seq[V]
	descendFrom(key K) iter.Seq[V]
}

type treeDict[K cmp.Ordered, V any] struct{ tree *btree.Map[K, V] }

func newDict[K cmp.Ordered, V any]() dict[K, V] {
	return treeDict[K, V]{btree.NewMap[K, V](0)}
}

func (d treeDict[K, V]) clone() dict[K, V]    { return treeDict[K, V]{d.tree.Copy()} }
func (d treeDict[K, V]) len() int             { return d.tree.Len() }
func (d treeDict[K, V]) get(key K) (V, bool)  { return d.tree.Get(key) }
func (d treeDict[K, V]) set(key K, value V)   { d.tree.Set(key, value) }
func (d treeDict[K, V]) load(key K, value V)  { d.tree.Load(key, value) }
func (d treeDict[K, V]) del(key K)            { d.tree.Delete(key) }
func (d treeDict[K, V]) min() (K, V, bool)    { return d.tree.Min() }
func (d treeDict[K, V]) max() (K, V, bool)    { return d.tree.Max() }
func (d treeDict[K, V]) all() iter.Seq2[K, V] { return d.tree.Scan }

func (d treeDict[K, V]) values() iter.Seq[V] {
	return func(yield func(V) bool) {
		d.tree.Scan(func(_ K, value V) bool { return yield(value) })
	}
}

func (d treeDict[K, V]) ascendFrom(key K) iter.Seq[V] {
	return func(yield func(V) bool) {
		d.tree.Ascend(key, func(_ K, value V) bool { return yield(value) })
	}
}

func (d treeDict[K, V]) descendFrom(key K) iter.Seq[V] {
	return func(yield func(V) bool) {
		d.tree.Descend(key, func(_ K, value V) bool { return yield(value) })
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
