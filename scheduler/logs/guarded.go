package logs

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/weirbuild/weir/scheduler/logstore"
)

// errKeyTaken is the error of a write to the key of a guarded log.
var errKeyTaken = fmt.Errorf("a build log from before the restore is in the way, and cannot be moved: %w", logstore.ErrFull)

// guardedStore hides and protects the logs that a restore has displaced, but that are not set aside
// yet. Their keys seem unused, and take no bytes.
type guardedStore struct {
	logstore.Store
	guarded keySet
}

// keySet is read without a lock, and changed by one goroutine at a time.
type keySet struct {
	current atomic.Pointer[map[logstore.Key]bool]
}

func (s *keySet) load() map[logstore.Key]bool {
	if m := s.current.Load(); m != nil {
		return *m
	}
	return nil
}

func (s *keySet) has(k logstore.Key) bool { return s.load()[k] }

func (s *keySet) list() []logstore.Key { return slices.Collect(maps.Keys(s.load())) }

func (s *keySet) replace(keys []logstore.Key) {
	m := make(map[logstore.Key]bool, len(keys))
	for _, k := range keys {
		m[k] = true
	}
	s.current.Store(&m)
}

func (g *guardedStore) Append(k logstore.Key, offset int64, data []byte) (int64, error) {
	if g.guarded.has(k) {
		return 0, errKeyTaken
	}
	return g.Store.Append(k, offset, data)
}

func (g *guardedStore) Put(pieces []logstore.Piece) []logstore.Written {
	guarded := g.guarded.load()
	if len(guarded) == 0 {
		return g.Store.Put(pieces)
	}
	written := g.Store.Put(slices.DeleteFunc(slices.Clone(pieces), func(p logstore.Piece) bool { return guarded[p.Key] }))
	for i, p := range pieces {
		if guarded[p.Key] {
			written = slices.Insert(written, i, logstore.Written{Err: errKeyTaken})
		}
	}
	return written
}

func (g *guardedStore) Seal(k logstore.Key, bytes int64, digest logstore.Digest) error {
	if g.guarded.has(k) {
		return errKeyTaken
	}
	return g.Store.Seal(k, bytes, digest)
}

func (g *guardedStore) Drop(keys ...logstore.Key) error {
	return g.Store.Drop(slices.DeleteFunc(slices.Clone(keys), g.guarded.has)...)
}

func (g *guardedStore) Stat(k logstore.Key) (logstore.Info, bool) {
	if g.guarded.has(k) {
		return logstore.Info{}, false
	}
	return g.Store.Stat(k)
}

func (g *guardedStore) ReadAt(k logstore.Key, p []byte, off int64) (int, error) {
	if g.guarded.has(k) {
		return 0, logstore.ErrNotFound
	}
	return g.Store.ReadAt(k, p, off)
}

func (g *guardedStore) PackedAt(k logstore.Key, off int64) ([]byte, int64, error) {
	if g.guarded.has(k) {
		return nil, 0, logstore.ErrNotFound
	}
	return g.Store.PackedAt(k, off)
}

func (g *guardedStore) Digest(k logstore.Key) (int64, logstore.Digest, error) {
	if g.guarded.has(k) {
		return 0, logstore.Digest{}, logstore.ErrNotFound
	}
	return g.Store.Digest(k)
}

func (g *guardedStore) Keys() iter.Seq2[logstore.Key, logstore.Info] {
	return func(yield func(logstore.Key, logstore.Info) bool) {
		for k, info := range g.Store.Keys() {
			if !g.guarded.has(k) && !yield(k, info) {
				return
			}
		}
	}
}
