package workerd

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/internal/sys/dataformat"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/daemon/statedir"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/cachehints"
)

// cacheHintsSaveInterval is how often cache hints are written to disk.
const cacheHintsSaveInterval = time.Minute

// openCacheHints loads the cache hints that earlier processes stored. A damaged file
// causes only a warning: without it, some builds run without their caches.
func (w *Worker) openCacheHints(executors map[string]executor.Executor) error {
	cachers := map[string]executor.Cacher{}
	for kind, e := range executors {
		if k, ok := e.(executor.Cacher); ok {
			cachers[kind] = k
		}
	}
	var err error
	w.cacheHints, err = cachehints.Open(filepath.Join(w.cfg.StateDir, statedir.CacheHintsFile), func(kind, name string) bool {
		k, ok := cachers[kind]
		return w.files.HasCache(name) || (ok && k.HasCache(name))
	})
	if _, newer := errors.AsType[*dataformat.NewerError](err); newer {
		return err
	}
	if err != nil {
		w.log.Warn("could not load cache hints: the cluster may prefer this worker for caches that are gone", "error", err)
	}
	return nil
}

// watchCacheHints tells the cluster when caches are gone, so that it no longer prefers
// this worker for their cache hints.
func (w *Worker) watchCacheHints(ctx context.Context) {
	look := time.NewTicker(healthInterval)
	store := time.NewTicker(cacheHintsSaveInterval)
	defer look.Stop()
	defer store.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
			if w.cacheHints.CheckCaches() {
				w.session.Pruned()
			}
		case <-store.C:
			w.storeCacheHints()
		}
	}
}

func (w *Worker) storeCacheHints() {
	if err := w.cacheHints.Store(); err != nil {
		w.log.Warn("could not store cache hints: after a restart, the cluster may prefer this worker for caches that are gone", "error", err)
	}
}
