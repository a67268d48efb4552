package buildlog

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// errKeyTaken is the error of a write to the key of a guarded log.
var errKeyTaken = fmt.Errorf("a build log from before the restore is in the way, and cannot be moved: %w", store.ErrFull)

// guardedStore hides and protects the logs that a restore has orphaned, but that are not quarantined
// yet. Their keys appear unused, and writes to them fail.
type guardedStore struct {
	store.Store
	guarded keySet
}

// keySet is a copy-on-write set of log keys. Reads need no lock, but only one goroutine may change
// the set at a time.
type keySet struct {
	current atomic.Pointer[map[store.Key]bool]
}

func (s *keySet) load() map[store.Key]bool {
	if m := s.current.Load(); m != nil {
		return *m
	}
	return nil
}

func (s *keySet) has(k store.Key) bool { return s.load()[k] }

func (s *keySet) list() []store.Key { return slices.Collect(maps.Keys(s.load())) }

func (s *keySet) replace(keys []store.Key) {
	m := make(map[store.Key]bool, len(keys))
	for _, k := range keys {
		m[k] = true
	}
	s.current.Store(&m)
}

func (g *guardedStore) Append(k store.Key, offset int64, data []byte) (int64, error) {
	if g.guarded.has(k) {
		return 0, errKeyTaken
	}
	return g.Store.Append(k, offset, data)
}

func (g *guardedStore) Put(pieces []store.Piece) []store.Written {
	guarded := g.guarded.load()
	if len(guarded) == 0 {
		return g.Store.Put(pieces)
	}
	written := g.Store.Put(slices.DeleteFunc(slices.Clone(pieces), func(p store.Piece) bool { return guarded[p.Key] }))
	for i, p := range pieces {
		if guarded[p.Key] {
			written = slices.Insert(written, i, store.Written{Err: errKeyTaken})
		}
	}
	return written
}

func (g *guardedStore) Complete(k store.Key, bytes int64, digest store.Digest) error {
	if g.guarded.has(k) {
		return errKeyTaken
	}
	return g.Store.Complete(k, bytes, digest)
}

func (g *guardedStore) Drop(keys ...store.Key) error {
	return g.Store.Drop(slices.DeleteFunc(slices.Clone(keys), g.guarded.has)...)
}

func (g *guardedStore) Stat(k store.Key) (store.Info, bool) {
	if g.guarded.has(k) {
		return store.Info{}, false
	}
	return g.Store.Stat(k)
}

func (g *guardedStore) ReadAt(k store.Key, p []byte, off int64) (int, error) {
	if g.guarded.has(k) {
		return 0, store.ErrNotFound
	}
	return g.Store.ReadAt(k, p, off)
}

func (g *guardedStore) PackedAt(k store.Key, off int64) ([]byte, int64, error) {
	if g.guarded.has(k) {
		return nil, 0, store.ErrNotFound
	}
	return g.Store.PackedAt(k, off)
}

func (g *guardedStore) Digest(k store.Key) (int64, store.Digest, error) {
	if g.guarded.has(k) {
		return 0, store.Digest{}, store.ErrNotFound
	}
	return g.Store.Digest(k)
}

func (g *guardedStore) Keys() iter.Seq2[store.Key, store.Info] {
	return func(yield func(store.Key, store.Info) bool) {
		for k, info := range g.Store.Keys() {
			if !g.guarded.has(k) && !yield(k, info) {
				return
			}
		}
	}
}
