package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode"

	"github.com/weirbuild/weir/internal/protocol/cachename"
	"github.com/weirbuild/weir/proto/pb"
)

// A saved cache is a copy of a worker's cache directory that the cluster stores, so that other workers can
// start from it. It is identified by its pool, scope and name. A scope is the set of builds that share
// writable caches: those of one client, or of one cache group. Each save makes a version, and the version
// with the highest lease is the newest.
//
// Clearing caches removes the saved ones, but workers have copies too. So the state records the newest
// lease at that time. Lease ids only grow, so a cache's lease tells whether it is from before the clearing.

// clearedCaches records that caches were cleared: whatever was written to them under this lease or
// an earlier one is invalid. Each grant passes these records on to the worker.
type clearedCaches struct {
	pool, scope string
	name        string // the cache's name, as in pb.ClearCachesRequest; "": all caches
	lease       LeaseID
}

func clearedLess(a, b clearedCaches) bool {
	return cmp.Or(cmp.Compare(a.pool, b.pool), cmp.Compare(a.scope, b.scope), cmp.Compare(a.name, b.name)) < 0
}

// maxClearedNames limits how many caches of a scope may be cleared by name, because each grant
// lists them all.
const maxClearedNames = 64

// ListClearedCaches returns the caches that were cleared in a pool, in all scopes.
func (s *State) ListClearedCaches(pool string) []*pb.ClearedCache {
	return clearedPB(slices.Collect(s.bundles.clearedInPool(pool)))
}

// DigestClearedCaches returns a cheap checksum of ListClearedCaches, or 0 if that list is empty.
func (s *State) DigestClearedCaches(pool string) (digest uint64) {
	const prime = 1099511628211
	for c := range s.bundles.clearedInPool(pool) {
		digest = (digest*prime+uint64(c.lease))*prime + uint64(len(c.name)) + 1
	}
	return digest
}

// wasCleared reports whether a cache was cleared after its lease had begun.
func (s *State) wasCleared(b *Bundle) bool {
	return LeaseID(b.Lease) <= s.bundles.clearedAt(b.Pool,
		b.CacheScope) || slices.ContainsFunc(s.bundles.clearedByName(b.Pool, b.CacheScope), func(c clearedCaches) bool {
		return LeaseID(b.Lease) <= c.lease && cachename.Matches(b.CacheName, c.name)
	})
}

// ReadScope returns another scope whose caches the job's builds may start from, or "".
func (s *State) ReadScope(j *Job) string {
	c, ok := s.Client(j.Client)
	if !ok || !c.Owns(j) || c.ReadsCachesOf == "" {
		return ""
	}
	other, _ := s.Client(c.ReadsCachesOf)
	if scope := other.CacheScope(); scope != c.CacheScope() {
		return scope
	}
	return ""
}

// SavedCache returns the newest saved version of a cache.
func (s *State) SavedCache(pool, scope, name string) (*Bundle, bool) {
	for b := range s.cacheVersions(pool, scope, name) {
		if b.Committed && !b.Replaced {
			return b, true
		}
	}
	return nil, false
}

// SavedCaches returns the newest version of each saved cache, sorted by pool, scope and name. It
// begins after the cache with the given pool, scope and name.
func (s *State) SavedCaches(pool, scope, name string) iter.Seq[*Bundle] {
	after := bundleKey{kind: cacheKind, pool: pool, owner: scope, name: name, lease: ^LeaseID(0)}
	return func(yield func(*Bundle) bool) {
		for b := range s.bundles.inKeyOrder(after, func(k bundleKey) bool { return k.kind == cacheKind }) {
			if b.Committed && !b.Replaced && !yield(b) {
				return
			}
		}
	}
}

func (s *State) cacheVersions(pool, scope, name string) iter.Seq[*Bundle] {
	first := bundleKey{kind: cacheKind, pool: pool, owner: scope, name: name}
	return s.bundles.inKeyOrder(first, func(k bundleKey) bool {
		k.lease = 0
		return k == first
	})
}

// checkCacheWanted refuses a cache that the pool does not share, or that is out of date.
func (s *State) checkCacheWanted(b *Bundle, p *Pool) *Refusal {
	newest, isSaved := s.SavedCache(b.Pool, b.CacheScope, b.CacheName)
	switch {
	case p.Limits().ShareCaches == pb.CacheSharing_CACHE_SHARING_OFF:
		return refusal(Refused, "store %v: pool %s has --share-caches off", b, p.Name)
	case s.wasCleared(b):
		return refusal(Refused, "store %v: it was cleared after job %d had started", b, b.Job)
	case isSaved && newest.Lease > b.Lease:
		return refusal(Refused, "store %v: job %d has saved a newer one", b, newest.Job)
	}
	return nil
}

// replaceOlderCaches retires the older versions of the cache b, which is being committed. The
// previous version stays for a while, since a worker may be downloading it. All other older
// versions are removed, so that a busy project keeps two at most.
func (s *State) replaceOlderCaches(b *Bundle) {
	for _, old := range slices.Collect(s.cacheVersions(b.Pool, b.CacheScope, b.CacheName)) {
		switch {
		case old.Lease >= b.Lease:
		case old.Committed && !old.Replaced:
			s.replaceBundle(old, func(m *pb.Bundle) {
				m.Replaced = true
				m.UsedMs = s.now
			})
		default:
			s.removeBundle(old)
		}
	}
}

// clearCaches removes the saved caches of a client's scope, and invalidates the copies on workers.
func (s *State) clearCaches(c *pb.ClearCaches) Result {
	p, ok := s.Pool(c.GetPool())
	if !ok {
		return Result{Refusal: noPool(c.GetPool())}
	}
	client, ok := s.Client(c.GetClient())
	if !ok {
		return Result{Refusal: noClient(c.GetClient())}
	}
	cleared := clearedCaches{p.Name, client.CacheScope(), c.GetName(), LeaseID(s.epoch<<leaseCounterBits | s.lastLease)}
	if len(cleared.name) > MaxCacheNameLen || strings.ContainsFunc(cleared.name, unicode.IsControl) {
		return refuse(Invalid, "the name of a cache may have at most %d bytes, and no control character", MaxCacheNameLen)
	}
	if _, isListed := s.bundles.cleared.get(cleared); !isListed && cleared.name != "" && len(s.bundles.clearedByName(p.Name,
		cleared.scope)) >= maxClearedNames {
		return refuse(Full,
			"%d single caches of client %s were cleared in pool %s, which is the limit: clear all of them once",
			maxClearedNames, client.Name, p.Name)
	}
	s.dropCaches(p.Name, cleared.scope, cleared.name)
	s.bundles.markCleared(cleared)
	return Result{}
}

// dropCaches removes the saved caches of a scope that match a name, and forgets that they were cleared.
func (s *State) dropCaches(pool, scope, name string) {
	for _, b := range s.bundles.ofPool(pool, cacheKind) {
		if b.CacheScope == scope && cachename.Matches(b.CacheName, name) {
			s.removeBundle(b)
		}
	}
	if name == "" {
		s.bundles.forgetClearedInScope(pool, scope)
	}
}

// dropPoolFiles removes the uploaded sources and caches of a deleted pool. Artifacts stay until
// their jobs are removed.
func (s *State) dropPoolFiles(pool string) {
	for _, b := range s.bundles.ofPool(pool, sourceKind, cacheKind) {
		s.removeBundle(b)
	}
	s.bundles.forgetClearedInPool(pool)
}

// dropClientCaches removes a client's own caches, and others' permission to read them.
func (s *State) dropClientCaches(c *Client) {
	for p := range s.pools.values() {
		s.dropCaches(p.Name, c.ownCacheScope(), "")
	}
	for _, reader := range slices.Collect(s.clients.values()) {
		if reader.ReadsCachesOf == c.Name {
			next := *reader
			next.ReadsCachesOf = ""
			s.setClient(&next)
		}
	}
}

// setCacheReader changes whose caches a client's later attempts may read.
func (s *State) setCacheReader(c *pb.SetCacheReader) Result {
	old, ok := s.Client(c.GetClient())
	if !ok {
		return Result{Refusal: noClient(c.GetClient())}
	}
	switch _, exists := s.Client(c.GetReads()); {
	case c.GetReads() != "" && !exists:
		return Result{Refusal: noClient(c.GetReads())}
	case c.GetReads() == old.Name:
		return refuse(Invalid, "client %s reads its own caches anyway; name another client", old.Name)
	case c.GetReads() == old.ReadsCachesOf:
		return Result{Repeat: true}
	}
	next := *old
	next.ReadsCachesOf = c.GetReads()
	s.setClient(&next)
	return Result{}
}

func (b *builder) addCleared(c clearedCaches) error {
	what := fmt.Sprintf("cleared caches of %s in pool %s", quote(c.scope), quote(c.pool))
	if _, ok := b.s.Pool(c.pool); !ok || !b.s.wasGranted(c.lease) {
		return fmt.Errorf("%s: no such pool or lease", what)
	}
	if last, ok := b.s.bundles.cleared.max(); ok && !clearedLess(last, c) {
		return misplacedError(what)
	}
	b.s.bundles.markCleared(c)
	return nil
}
