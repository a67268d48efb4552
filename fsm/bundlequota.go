package fsm

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/pb"
)

// This file decides when a bundle (a job's artifacts, an uploaded source or a saved cache) is removed. A
// bundle that an unfinished job needs is pinned, and stays. Any other bundle expires at the time that
// expiryOf gives. Sources and caches can be made again, so they are evicted earlier if a new bundle would
// exceed one of two limits:
//
//   - the quota, which limits what one client stores in one pool;
//   - the budget, which limits what all clients store on the nodes' disks. Bundles in a storage bucket do
//     not count towards it.
//
// If evictions cannot make enough room, the new bundle is refused and nothing is evicted.

// How long bundles are kept after their last use, in ms. For artifacts and caches, the pool's
// settings decide.
const (
	sourceRetention = 24 * 3600 * 1000 // applies to sources, and to uploads that were never committed
	// How long a replaced cache is kept. Also the age from which an upload may be evicted although
	// its job has not been submitted yet.
	transferGrace = 10 * 60 * 1000
)

// StorageUse counts bundles, their pieces, and the stored bytes of the pieces.
type StorageUse struct {
	Bundles int
	Pieces  int
	Bytes   int64
}

func (u StorageUse) plus(b *Bundle, times int) StorageUse {
	return StorageUse{u.Bundles + times, u.Pieces + times*len(b.Manifest.Pieces), u.Bytes + int64(times)*b.Stored}
}

// StorageOf returns what a client stores in a pool.
func (s *State) StorageOf(pool, client string) StorageUse {
	return s.bundles.storageOf(pool, client)
}

// NodeStorage returns what each node has to store: all bundles that are not in the storage bucket.
func (s *State) NodeStorage() StorageUse { return s.bundles.nodeStorage }

func (s *State) checkBundleSize(b *Bundle) *Refusal {
	p, _ := s.Pool(b.Pool)
	m := b.Manifest
	limits := p.Limits()
	bytes := max(m.Bytes, m.Changes.GetBytes()) // the limits apply to each part by itself
	files := max(m.Files, m.Changes.GetFiles())
	switch {
	case bytes > limits.MaxUploadBytes:
		return refusal(Full, "store %v: %s is over pool %s's limit of %s; select fewer files, or ask an operator to raise --max-upload",
			b, bytesize.Rounded(bytes), p.Name, bytesize.Rounded(limits.MaxUploadBytes))
	case files > limits.MaxUploadFiles:
		return refusal(Full, "store %v: %d files are over pool %s's limit of %d; "+
			"select fewer files, or ask an operator to raise --max-upload-files",
			b, files, p.Name, limits.MaxUploadFiles)
	}
	return nil
}

// findRoom returns the bundles that must be evicted so that b fits into its client's quota and the
// nodes' budget. If unfinished is not nil, b replaces that bundle.
// A budget of 0 means no limit. findRoom changes nothing: the caller removes the bundles.
func (s *State) findRoom(b, unfinished *Bundle, budget int64) (evicted []*Bundle, r *Refusal) {
	p, _ := s.Pool(b.Pool)
	quota := p.Limits().MaxStoredPerClientBytes
	own := s.StorageOf(b.Pool, b.Client).plus(b, +1)
	all := s.bundles.nodeStorage.plus(b, +1)
	isOverQuota := func() bool { return own.Bytes > quota || own.Pieces > MaxStoredPieces }
	isOverBudget := func() bool { return budget > 0 && !b.InBucket && all.Bytes > budget }
	isOwn := func(e *Bundle) bool { return e.Pool == b.Pool && e.Client == b.Client }
	evict := func(e *Bundle) {
		evicted = append(evicted, e)
		if isOwn(e) {
			own = own.plus(e, -1)
		}
		if !e.InBucket {
			all = all.plus(e, -1)
		}
	}
	if unfinished != nil {
		evict(unfinished)
	}
	if !isOverQuota() && !isOverBudget() {
		return evicted, nil
	}

	// Meet the quota, by evicting the client's own bundles.
	candidates := slices.DeleteFunc(s.evictableBundles(), func(e *Bundle) bool { return e == unfinished })
	lastResort := s.listSpareDonors(b)
	for _, e := range append(s.orderEvictions(candidates, isOwn, StorageUse{Bytes: quota, Pieces: MaxStoredPieces}), lastResort...) {
		if isOverQuota() && isOwn(e) {
			evict(e)
		}
	}

	// Meet the budget, by evicting any client's bundles that are on the nodes.
	byID := func(a, b *Bundle) int { return strings.Compare(a.Id, b.Id) }
	evictedForQuota := slices.SortedFunc(slices.Values(evicted), byID)
	isOnNodes := func(e *Bundle) bool {
		_, isEvicted := slices.BinarySearchFunc(evictedForQuota, e, byID)
		return !e.InBucket && !isEvicted
	}
	for _, e := range append(s.orderEvictions(candidates, isOnNodes, StorageUse{Bytes: budget, Pieces: math.MaxInt}), lastResort...) {
		if isOverBudget() && isOnNodes(e) {
			evict(e)
		}
	}

	// Refuse b if a limit is still exceeded.
	const advice = "ask an operator to raise %s, or to lower the pool's --keep-files-for"
	switch needs := fmt.Sprintf("store %v (%s compressed)", b, bytesize.Rounded(b.Stored)); {
	case own.Pieces > MaxStoredPieces:
		return nil, refusal(Full,
			"%s: client %s has reached the limit of %d stored pieces in pool %s; "+
				"ask an operator to lower the pool's --keep-files-for", needs, b.Client, MaxStoredPieces, b.Pool)
	case isOverQuota():
		return nil, refusal(Full, "%s: client %s would exceed its limit of %s of stored files in pool %s; "+advice,
			needs, b.Client, bytesize.Rounded(quota), b.Pool, "--max-stored-per-client")
	case isOverBudget():
		return nil, refusal(Full, "%s: the nodes would exceed their budget of %s for stored files; "+advice,
			needs, bytesize.Rounded(budget), "the nodes' --files-budget")
	}
	return evicted, nil
}

// orderEvictions returns those of evictableBundles that count towards a limit, in eviction order. Uploads
// go before caches in use while they take more than a third of the limit. If they always went first, too
// many caches would leave no upload for the next one to build on.
func (s *State) orderEvictions(evictable []*Bundle, isCounted func(*Bundle) bool, limit StorageUse) []*Bundle {
	counted := slices.DeleteFunc(slices.Clone(evictable), func(b *Bundle) bool { return !isCounted(b) })
	if s.level < SourceShareLevel {
		return counted
	}
	var sources StorageUse
	for _, b := range counted {
		if b.Kind == sourceKind {
			sources = sources.plus(b, +1)
		}
	}
	var first, later []*Bundle
	for _, b := range counted {
		switch {
		case b.Replaced:
			first = append(first, b)
		case b.Kind == sourceKind && (sources.Bytes > limit.Bytes/3 || sources.Pieces > limit.Pieces/3):
			first = append(first, b)
			sources = sources.plus(b, -1)
		default:
			later = append(later, b)
		}
	}
	return append(first, later...)
}

// isEvictable reports whether a bundle can be made again, and no job needs it now or is about to.
func (s *State) isEvictable(b *Bundle) bool {
	isPinned := b.expires == 0
	isSavedCache := b.Kind == cacheKind && b.Committed
	isIdle := b.Kind != artifactsKind && s.now-b.UsedMs >= transferGrace
	return !isPinned && (isSavedCache || b.Submitted || isIdle)
}

// UnevictableUse is the part of the nodes' budget in which no eviction can make room.
type UnevictableUse struct {
	Bytes          int64
	TopClient      string // the client that has most of it, in all pools together
	TopClientBytes int64
}

// UnevictableStorage adds up the bundles on the nodes that cannot be evicted. It reads all bundles.
func (s *State) UnevictableStorage() (use UnevictableUse) {
	byClient := newDict[string, int64]()
	for b := range s.Bundles("") {
		if b.InBucket || s.isEvictable(b) {
			continue
		}
		use.Bytes += b.Stored
		own, _ := byClient.get(b.Client)
		own += b.Stored
		byClient.set(b.Client, own)
		if own > use.TopClientBytes {
			use.TopClient = b.Client
			use.TopClientBytes = own
		}
	}
	return use
}

// evictableBundles returns the bundles that can be recreated: replaced caches
// first, then the least recently used.
func (s *State) evictableBundles() (evictable []*Bundle) {
	for b := range s.bundles.byExpiry.all() {
		if s.isEvictable(b) {
			evictable = append(evictable, b)
		}
	}
	lastUse := func(b *Bundle) int64 {
		if b.Replaced {
			return 0
		}
		return b.UsedMs
	}
	slices.SortStableFunc(evictable, func(a, b *Bundle) int { return cmp.Compare(lastUse(a), lastUse(b)) })
	return evictable
}

// listSpareDonors returns the donors that evictableBundles keeps for a job that is yet to be submitted, the
// least recently used first. They are evicted rather than refusing b, unless b is a cache. That job may need
// only a part of them, and its client then sends its files without donors.
// A donor is a source with chunks that other uploads refer to.
func (s *State) listSpareDonors(b *Bundle) (donors []*Bundle) {
	if s.level < SpareDonorLevel || b.Kind == cacheKind {
		return nil
	}
	for e := range s.bundles.byExpiry.all() {
		if e.IsDonor() && s.IsBeingUploaded(e, s.now) && e.key != b.key {
			donors = append(donors, e)
		}
	}
	return donors
}

// IsBeingUploaded reports whether a client has recently begun to upload a source, perhaps again, and has not
// submitted its job yet.
func (s *State) IsBeingUploaded(b *Bundle, now int64) bool {
	awaitsSubmit := b.Kind == sourceKind && !b.Submitted
	return awaitsSubmit && s.level >= SpentUploadLevel && now-b.UsedMs < transferGrace
}

func bundleExpiryLess(a, b *Bundle) bool {
	return cmp.Or(cmp.Compare(a.expires, b.expires), cmp.Compare(a.Id, b.Id)) < 0
}

// expiryOf returns when a bundle is removed, or 0 while a job needs it.
func (s *State) expiryOf(b *Bundle) int64 {
	if s.bundles.isPinned(b.Id) {
		return 0
	}
	j, hasJob := s.jobs.get(JobID(b.Job))
	p, hasPool := s.pools.get(b.Pool)
	switch {
	case b.Kind == artifactsKind && hasJob && j.takesArtifactsOf(LeaseID(b.Lease)):
		return 0
	case b.Kind == artifactsKind && !hasJob, !hasPool:
		return 1 // a time in the past, so the bundle expires at once
	case b.Kind == sourceKind, !b.Committed:
		return b.UsedMs + sourceRetention
	case b.Replaced:
		return b.UsedMs + transferGrace
	}
	return b.UsedMs + p.Limits().KeepFilesForMs
}

// updateExpiry recomputes when a bundle expires. Call it after a change to the pins, job or pool
// that expiryOf reads.
func (s *State) updateExpiry(b *Bundle) {
	if s.expiryOf(b) != b.expires {
		s.replaceBundle(b, func(*pb.Bundle) {})
	}
}

// expireBundles removes up to dueBatch bundles that have expired.
func (s *State) expireBundles() {
	for range dueBatch {
		b, ok := s.bundles.byExpiry.min()
		if !ok || b.expires > s.now {
			return
		}
		s.removeBundle(b)
	}
}

// updatePoolBundles recomputes when a pool's artifacts and caches expire, after its settings have
// changed.
func (s *State) updatePoolBundles(pool string) {
	for _, b := range s.bundles.ofPool(pool, artifactsKind, cacheKind) {
		s.updateExpiry(b)
	}
}
