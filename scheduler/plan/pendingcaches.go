package plan

import "slices"

// pendingCaches holds the caches that workers are about to have. The pool's History does not know
// them yet, or does not tell them apart from finished caches.
type pendingCaches struct {
	warming map[string][]string // by hint: workers with a grant whose outcome is not known yet
	builds  map[cacheKey]*lease // the running builds that are creating a cache
}

// cacheKey is a worker's cache for one hint.
type cacheKey struct{ worker, hint string }

func (c *pendingCaches) addGrant(w *worker, hint string) {
	if hint != "" {
		c.warming[hint] = append(c.warming[hint], w.name)
	}
}

func (c *pendingCaches) removeGrant(w *worker, hint string) {
	if warm := c.warming[hint]; len(warm) > 1 {
		i := slices.Index(warm, w.name)
		c.warming[hint] = slices.Delete(warm, i, i+1)
	} else {
		delete(c.warming, hint)
	}
}

func (c *pendingCaches) addBuild(l *lease) { c.builds[cacheKey{l.worker.name, l.hint}] = l }

func (c *pendingCaches) removeBuild(l *lease) {
	if c.buildOn(l.worker, l.hint) == l {
		delete(c.builds, cacheKey{l.worker.name, l.hint})
	}
}

// buildOn returns the build that is creating a hint's cache on a worker, or nil.
func (c *pendingCaches) buildOn(w *worker, hint string) *lease {
	return c.builds[cacheKey{w.name, hint}]
}
