package caches

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/artifacts"
)

// Saving uploads a cache to the cluster, for other workers. A successful attempt queues a request, and the saver
// packs and uploads the cache in the background. Meanwhile the copy is idle, so the next job may take it. That
// interrupts the packing, and the copy counts as changed by that job, so that it can be saved afterwards.
// awaitPacking has the two cases in which the job waits instead.

const (
	saveTimeout = 30 * time.Minute
	// A cache above smallCacheBytes is saved when its size has changed by a tenth, and otherwise once
	// in resaveInterval.
	smallCacheBytes = 64 << 20
	resaveInterval  = time.Hour
	// If jobs have kept interrupting the saving of a cache for overdueTimeout, the next job waits
	// up to packWaitTimeout for the cache to be packed. Otherwise a worker that is never idle would
	// never save it.
	overdueTimeout  = 10 * time.Minute
	packWaitTimeout = 30 * time.Second
	// shortPackWait is how long a job waits for a small cache in the checkout to be packed. A
	// failed job discards its copy, which would otherwise lose the previous job's unsaved work too.
	shortPackWait = 2 * time.Second
)

// saveRequest asks for a set of caches to be saved on behalf of a successful attempt.
type saveRequest struct {
	attempt  *Attempt
	parts    []savePart
	released chan struct{} // closed when the saver no longer reads the caches
}

// savePart is one cache of a saveRequest.
type savePart struct {
	key      dirstore.Key
	snapshot Snapshot
	// addState adds the stateFile to the cache's files. It is nil for the cache of an OBuilder
	// step, where only the saver can tell whether the cache has changed.
	addState func(*os.Root, *bundle.Selection) error
	bytes    int64
}

func (r *saveRequest) hasKey(key dirstore.Key) bool {
	return slices.ContainsFunc(r.parts, func(p savePart) bool { return p.key == key })
}

// savedVersion describes the cluster's version of a cache, as far as this worker knows it.
type savedVersion struct {
	fingerprint string
	bytes       int64
	at          time.Time
}

// differsEnough reports whether a cache with new content is worth saving.
func (old savedVersion) differsEnough(now savedVersion) bool {
	growth := max(now.bytes-old.bytes, old.bytes-now.bytes)
	isWorthUpload := now.bytes <= smallCacheBytes || growth >= old.bytes/10 || now.at.Sub(old.at) >= resaveInterval
	return now.fingerprint != old.fingerprint && isWorthUpload
}

// saver saves caches in the cluster, one at a time.
type saver struct {
	manager *Manager
	wake    chan struct{} // buffer 1: the queue has grown

	mu       sync.Mutex
	queue    []*saveRequest                // the first request is being saved
	versions map[dirstore.Key]savedVersion // the known saved versions of OBuilder steps' caches
	dueSince map[dirstore.Key]time.Time    // since when each cache has waited to be saved, while jobs keep taking it
}

func newSaver(m *Manager) *saver {
	return &saver{manager: m, wake: make(chan struct{}, 1), versions: map[dirstore.Key]savedVersion{}, dueSince: map[dirstore.Key]time.Time{}}
}

// planSave arranges for a set of caches to be saved if the attempt succeeds.
func (a *Attempt) planSave(parts ...savePart) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !slices.ContainsFunc(a.saves, func(r *saveRequest) bool { return r.hasKey(parts[0].key) }) {
		a.saves = append(a.saves, &saveRequest{attempt: a, parts: parts, released: make(chan struct{})})
	}
}

// enqueueSave queues a request. It replaces a request for the same cache that has not started yet.
func (s *saver) enqueueSave(r *saveRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range r.parts {
		if s.dueSince[p.key].IsZero() {
			s.dueSince[p.key] = time.Now()
		}
	}
	if i := s.findLast(r.parts[0].key); i > 0 {
		close(s.queue[i].released)
		s.queue[i] = r
		return
	}
	s.queue = append(s.queue, r)
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// findLast returns the position of the last request for a cache, or -1.
func (s *saver) findLast(key dirstore.Key) int {
	for i, r := range slices.Backward(s.queue) {
		if r.hasKey(key) {
			return i
		}
	}
	return -1
}

func (s *saver) countPending() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.queue)
}

// awaitPacking is called before a job takes a cache. It returns at once, unless the cache is overdue (see
// overdueTimeout), or small and in the checkout. It reports whether the job interrupts its saving.
func (s *saver) awaitPacking(ctx context.Context, key dirstore.Key, isInCheckout bool) (interrupts bool) {
	s.mu.Lock()
	i := s.findLast(key)
	since := s.dueSince[key]
	if i < 0 {
		s.mu.Unlock()
		return false
	}
	r := s.queue[i]
	wait := time.Duration(0)
	if !since.IsZero() && time.Since(since) >= overdueTimeout {
		wait = packWaitTimeout
		delete(s.dueSince, key)
	} else if isInCheckout && r.parts[0].bytes <= smallCacheBytes {
		wait = shortPackWait
	}
	s.mu.Unlock()
	select {
	case <-r.released:
	case <-time.After(wait):
	case <-ctx.Done():
	}
	select {
	case <-r.released:
		return false
	default:
		return true
	}
}

// recordRestored records that dir was just restored, so that the cache is not saved again unless it
// changes.
func (s *saver) recordRestored(key dirstore.Key, dir string) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return
	}
	defer root.Close()
	if all, err := bundle.All(root, bundle.Limits{}); err == nil {
		s.recordVersion(key, versionOf(all))
	}
}

func versionOf(all *bundle.Selection) savedVersion {
	return savedVersion{fingerprint: hashEntries(all.Entries), bytes: all.Bytes, at: time.Now()}
}

func (s *saver) recordVersion(key dirstore.Key, v savedVersion) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.versions, func(_ dirstore.Key, old savedVersion) bool { return time.Since(old.at) > dirstore.Timeout })
	s.versions[key] = v
}

// run saves caches until ctx ends.
func (s *saver) run(ctx context.Context) {
	for ctx.Err() == nil {
		s.mu.Lock()
		if len(s.queue) == 0 {
			s.mu.Unlock()
			select {
			case <-s.wake:
			case <-ctx.Done():
			}
			continue
		}
		r := s.queue[0]
		s.mu.Unlock()
		result, err := s.saveCaches(ctx, r)
		switch {
		case errors.Is(err, dirstore.ErrTaken):
			result = saveInterrupted
		case err != nil:
			result = saveFailed
			job := r.attempt.grant.Proof.GetJob()
			why := client.Message(r.attempt.transfers.ExplainLimit(err))
			s.manager.log.Warn("could not save a cache for other workers", "cache", r.parts[0].key.Name, "job", job, "error", why)
			s.manager.store.AddNote(r.parts[0].key, "after job %d it was not saved for other workers: %s", job, why)
		}
		s.manager.metrics.cacheSaves.WithLabelValues(result).Add(float64(len(r.parts)))
		s.mu.Lock()
		s.queue = s.queue[1:]
		s.mu.Unlock()
	}
}

// packedPart is a cache in a scratch file.
type packedPart struct {
	savePart
	file    *os.File
	packed  *bundle.Packed
	version savedVersion
}

// saveCaches saves the caches of a request. It packs all of them before it uploads any, so that
// nothing is uploaded if a job takes one of them meanwhile.
func (s *saver) saveCaches(ctx context.Context, r *saveRequest) (result string, err error) {
	ctx, cancel := context.WithTimeout(ctx, saveTimeout)
	defer cancel()
	var ready []*packedPart
	for _, part := range r.parts {
		p := &packedPart{savePart: part}
		err = part.snapshot(ctx, func(ctx context.Context, dir string) error { return s.packPart(ctx, r.attempt, p, dir) })
		if p.file != nil {
			defer p.file.Close()
			ready = append(ready, p)
		}
		if err != nil {
			break
		}
	}
	close(r.released)
	if !errors.Is(err, dirstore.ErrTaken) {
		s.mu.Lock()
		maps.DeleteFunc(s.dueSince, func(key dirstore.Key, since time.Time) bool {
			return r.hasKey(key) || time.Since(since) > dirstore.Timeout
		})
		s.mu.Unlock()
	}
	if err != nil || len(ready) == 0 {
		return saveUnchanged, err
	}
	for _, p := range ready {
		if err := r.attempt.transfers.UploadCache(ctx, p.key.Name, p.packed); err != nil {
			return "", err
		}
		if p.addState == nil {
			s.recordVersion(p.key, p.version)
		}
	}
	return saveDone, nil
}

// packPart packs a cache's directory into a scratch file. It skips a step cache that is empty or
// has not changed enough.
func (s *saver) packPart(ctx context.Context, a *Attempt, p *packedPart, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	all, err := bundle.All(root, a.grant.Limits())
	if err == nil && p.addState != nil {
		err = p.addState(root, all)
	} else if err == nil {
		p.version = versionOf(all)
		if all.Files() == 0 || !s.needsSaving(p.key, p.version) {
			return nil
		}
	}
	if err == nil {
		p.file, p.packed, err = artifacts.PackToScratch(ctx, s.manager.store, root, all, nil)
	}
	return err
}

// needsSaving reports whether a cache has changed enough, or the cluster may not have it.
func (s *saver) needsSaving(key dirstore.Key, now savedVersion) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	old, isKnown := s.versions[key]
	return !isKnown || old.differsEnough(now)
}

// forgetVersion notes that the cluster does not have a cache.
func (s *saver) forgetVersion(key dirstore.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.versions, key)
}
