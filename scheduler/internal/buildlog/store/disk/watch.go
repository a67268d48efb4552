package disk

import (
	"sync"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// watchers are the callers that wait for logs to change.
type watchers struct {
	mu   sync.Mutex
	keys map[store.Key]map[chan struct{}]struct{}
}

// Watch implements [store.Store].
func (s *Store) Watch(k store.Key) (<-chan struct{}, func()) {
	c := make(chan struct{}, 1)
	s.watchers.add(k, c)
	return c, func() { s.watchers.remove(k, c) }
}

func (w *watchers) add(k store.Key, c chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.keys == nil {
		w.keys = map[store.Key]map[chan struct{}]struct{}{}
	}
	if w.keys[k] == nil {
		w.keys[k] = map[chan struct{}]struct{}{}
	}
	w.keys[k][c] = struct{}{}
}

func (w *watchers) remove(k store.Key, c chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.keys[k], c)
	if len(w.keys[k]) == 0 {
		delete(w.keys, k)
	}
}

func (w *watchers) wakeKey(k store.Key) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for c := range w.keys[k] {
		syncs.Wake(c)
	}
}

func (w *watchers) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, cs := range w.keys {
		for c := range cs {
			syncs.Wake(c)
		}
	}
}
