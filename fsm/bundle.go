package fsm

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// A bundle is a set of files that the cluster stores: a job's artifacts, a source (a directory that a
// client has uploaded), or a saved cache. Its content is cut into pieces, which lie on the nodes' disks or
// in a storage bucket. The state has only a record that lists the pieces.
//
// A bundle is stored in three steps: beginBundle makes the record and reserves room, the sender supplies
// the pieces, and commitBundle makes the bundle readable. bundlequota.go decides when a bundle is removed.

const (
	artifactsKind = pb.BundleKind_BUNDLE_ARTIFACTS
	sourceKind    = pb.BundleKind_BUNDLE_SOURCE
	cacheKind     = pb.BundleKind_BUNDLE_CACHE
)

// Bundle is the record of a job's artifacts, an uploaded source or a saved cache. Its pieces are
// stored outside the state. It must not be modified.
type Bundle struct {
	*pb.Bundle
	Stored int64  // total stored size of the pieces, in bytes
	Digest string // hash of the content; JobSpec.upload refers to a source by this digest

	key     bundleKey
	expires int64 // when the bundle expires, or 0 while a job needs it
}

// bundleKey is what a bundle is looked up by. A cache can have several versions, one for each lease.
type bundleKey struct {
	kind  pb.BundleKind
	pool  string
	owner string // the client of a source, the scope of a cache
	name  string // the digest of a source, the name of a cache
	lease LeaseID
}

func bundleKeyLess(a, b *Bundle) bool {
	x, y := a.key, b.key
	return cmp.Or(cmp.Compare(x.kind, y.kind), cmp.Compare(x.pool, y.pool), cmp.Compare(x.owner, y.owner),
		cmp.Compare(x.name, y.name), cmp.Compare(x.lease, y.lease)) < 0
}

// newBundle derives a record from its message.
func newBundle(m *pb.Bundle) *Bundle {
	b := &Bundle{Bundle: m}
	sum := sha256.New()
	for _, p := range m.GetManifest().GetPieces() {
		b.Stored += p.GetStoredBytes()
		sum.Write(p.GetSha256())
	}
	b.Digest = fmt.Sprintf("%x", sum.Sum(nil))
	b.key = bundleKey{kind: m.Kind, pool: m.Pool, owner: m.CacheScope, name: m.CacheName, lease: LeaseID(m.Lease)}
	if m.Kind == sourceKind {
		b.key.owner = m.Client
		b.key.name = b.Digest
	}
	return b
}

// withChange returns a changed copy of the record.
func (b *Bundle) withChange(change func(*pb.Bundle)) *Bundle {
	next := *b
	next.Bundle = proto.CloneOf(b.Bundle)
	change(next.Bundle)
	return &next
}

// IsDonor reports whether the bundle is a donor: a source that holds only chunks of data, which other
// uploads refer to instead of sending them again. A donor has no index of files; every other source has
// one.
func (b *Bundle) IsDonor() bool { return b.Kind == sourceKind && b.Manifest.GetIndexPieces() == 0 }

// String names the bundle in messages.
func (b *Bundle) String() string {
	switch b.Kind {
	case artifactsKind:
		return fmt.Sprintf("the artifacts of job %d", b.Job)
	case cacheKind:
		return "the cache " + quote(b.CacheName)
	}
	return "the uploaded directory"
}

// beginBundle reserves room for a bundle. If an identical bundle already exists, the result has the
// id of that bundle.
func (s *State) beginBundle(c *pb.BeginBundle) Result {
	b, r := s.admitBundle(c)
	if r != nil {
		return Result{Refusal: r}
	}

	// The bundle may exist already, perhaps in another place than the one that the cluster now uses.
	old, exists := s.bundles.byKey.get(b)
	hasSameContent := exists && old.Digest == b.Digest
	isLeavingBucket := hasSameContent && old.InBucket && !b.InBucket
	switch {
	case isLeavingBucket && s.level >= LeaveBucketLevel:
		return s.moveToNodes(old, b, c.GetBudgetBytes())
	case hasSameContent && old.LeavesBucket && b.InBucket: // the bucket is back before the move to the nodes was committed
		s.replaceBundle(old, func(m *pb.Bundle) {
			returnToBucket(m)
			m.UsedMs = s.now
			m.Submitted = false
		})
		return Result{ID: old.Id, Repeat: true}
	case exists && old.Digest == b.Digest:
		// Another job is about to need it.
		s.replaceBundle(old, func(m *pb.Bundle) {
			m.UsedMs = s.now
			m.Submitted = false
		})
		return Result{ID: old.Id, Repeat: true}
	case exists && old.Committed:
		return refuse(Conflict, "store %v: lease %d has already stored other files", b, b.Lease)
	}

	// The bundle is new. If there is an old one, it was never committed, and findRoom evicts it.
	if _, taken := s.bundles.get(b.Id); taken {
		return refuse(Conflict, "store %v: its id is taken; try again", b)
	}
	evicted, r := s.findRoom(b, old, c.GetBudgetBytes())
	if r != nil {
		return Result{Refusal: r}
	}
	for _, e := range evicted {
		s.removeBundle(e)
	}
	s.linkBundle(b)
	return Result{ID: b.Id}
}

// moveToNodes handles a bundle that is uploaded again after the cluster has stopped using its
// storage bucket. It marks the old record as stored on the nodes and keeps its id, because jobs may
// refer to it. The sender then supplies the pieces that the nodes lack. Until it commits them, the
// record remembers that the bucket has the bundle: the bucket may be away only for a moment.
func (s *State) moveToNodes(old, again *Bundle, budget int64) Result {
	evicted, r := s.findRoom(again, old, budget)
	if r != nil {
		return Result{Refusal: r}
	}
	for _, e := range evicted {
		if e != old {
			s.removeBundle(e)
		}
	}
	s.replaceBundle(old, func(m *pb.Bundle) {
		m.InBucket = false
		m.UsedMs = s.now
		m.Submitted = false
		m.LeavesBucket = m.Committed && s.level >= ReturnToBucketLevel
	})
	return Result{ID: old.Id, Repeat: true}
}

func returnToBucket(m *pb.Bundle) {
	m.InBucket = true
	m.LeavesBucket = false
}

// admitBundle makes the record of a new bundle, if its sender may store it.
func (s *State) admitBundle(c *pb.BeginBundle) (*Bundle, *Refusal) {
	asked := c.GetBundle()
	m := &pb.Bundle{
		Id: asked.GetId(), Kind: asked.GetKind(), Manifest: knownManifest(asked.GetManifest()), InBucket: asked.GetInBucket(),
		CreatedMs: s.now, UsedMs: s.now,
	}
	m.Manifest.SecretInReports = m.Kind == artifactsKind && s.level >= SecretReportLevel && asked.GetManifest().GetSecretInReports()
	if m.Kind == artifactsKind && s.level >= LeftOutLevel {
		m.Manifest.LeftOutFiles = asked.GetManifest().GetLeftOutFiles()
	}
	if m.Kind == artifactsKind && s.level >= StepChangesLevel {
		m.Manifest.Changes = copyManifestPart(asked.GetManifest().GetChanges())
	}
	if m.Kind == sourceKind {
		if _, ok := s.Client(asked.GetClient()); !ok {
			return nil, noClient(asked.GetClient())
		}
		m.Pool = asked.GetPool()
		m.Client = asked.GetClient()
	} else {
		j, a, r := s.heldAttempt(LeaseID(asked.GetLease()), c.GetHolder())
		if r != nil {
			return nil, r
		}
		m.Pool = j.Pool
		m.Client = j.Client
		m.Job = uint64(j.ID)
		m.Lease = uint64(a.Lease)
		if m.Kind == cacheKind {
			m.CacheScope = s.CacheScope(j)
			m.CacheName = asked.GetCacheName()
		}
	}
	if err := validateBundle(m); err != nil {
		return nil, refusal(Invalid, "store files: %v", err)
	}
	b := newBundle(m)
	if r := s.checkStillWanted(b, c.GetHolder()); r != nil {
		return nil, r
	}
	return b, s.checkBundleSize(b)
}

// knownManifest copies the fields that this version knows.
func knownManifest(m *pb.Manifest) *pb.Manifest {
	known := &pb.Manifest{IndexPieces: m.GetIndexPieces(), Files: m.GetFiles(), Bytes: m.GetBytes()}
	for _, p := range m.GetPieces() {
		known.Pieces = append(known.Pieces, &pb.Piece{
			Sha256:      slices.Clone(p.GetSha256()),
			StoredBytes: p.GetStoredBytes(),
			PlainBytes:  p.GetPlainBytes(),
		})
	}
	return known
}

// checkStillWanted refuses artifacts whose lease has ended unless their job waits for them, and caches that nobody would use.
func (s *State) checkStillWanted(b *Bundle, holder *pb.Holder) *Refusal {
	p, ok := s.Pool(b.Pool)
	if !ok {
		return noPool(b.Pool)
	}
	if b.Kind == sourceKind {
		return nil
	}
	j, a, r := s.heldAttempt(LeaseID(b.Lease), holder)
	switch {
	case r != nil:
		return r
	case b.Kind == artifactsKind && j.awaitsArtifactsOf(a.Lease): // wanted, although the lease has ended
	case a.Outcome != nil && (b.Kind == artifactsKind || a.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED):
		return refusal(Fenced, "store %v: lease %d has already ended: %s", b, b.Lease, OutcomeName(a.Outcome.GetKind()))
	case b.Kind == cacheKind:
		return s.checkCacheWanted(b, p)
	}
	return nil
}

// commitBundle makes a bundle readable. The leader has checked that its pieces are durable.
func (s *State) commitBundle(c *pb.CommitBundle) Result {
	b, ok := s.bundles.get(c.GetId())
	if !ok {
		return refuse(Expired, "upload %s is unknown: it took too long, or its lease has ended; send the files again", quote(c.GetId()))
	}
	if b.LeavesBucket { // this commit completes a moveToNodes
		s.replaceBundle(b, func(m *pb.Bundle) { m.LeavesBucket = false })
		return Result{ID: b.Id}
	}
	if b.Committed {
		return Result{ID: b.Id, Repeat: true}
	}
	if r := s.checkStillWanted(b, c.GetHolder()); r != nil {
		return Result{Refusal: r}
	}
	if b.Kind == cacheKind {
		s.replaceOlderCaches(b)
	}
	s.replaceBundle(b, func(m *pb.Bundle) {
		m.Committed = true
		m.UsedMs = s.now
	})
	return Result{ID: b.Id}
}

// useBundle marks a cache as used now, which postpones its expiry, or undoes an unfinished moveToNodes.
func (s *State) useBundle(c *pb.UseBundle) Result {
	b, ok := s.bundles.get(c.GetId())
	if ok && c.GetReturnsToBucket() && b.LeavesBucket {
		s.replaceBundle(b, returnToBucket)
		return Result{ID: b.Id}
	}
	if !ok || b.Kind != cacheKind || b.Replaced {
		return Result{Repeat: true}
	}
	s.renewBundle(b)
	return Result{ID: b.Id}
}

func (s *State) renewBundle(b *Bundle) {
	s.replaceBundle(b, func(m *pb.Bundle) { m.UsedMs = s.now })
}

// replaceBundle changes a record, and works out again when it expires.
func (s *State) replaceBundle(b *Bundle, change func(*pb.Bundle)) {
	s.bundles.remove(b)
	s.linkBundle(b.withChange(change))
}

// linkBundle works out when a new record expires, and adds it.
func (s *State) linkBundle(b *Bundle) {
	b.expires = s.expiryOf(b)
	s.bundles.add(b)
}

// removeBundle removes a bundle that no job needs. If the bundle holds a job's artifacts, the job's
// record keeps their file count and size.
func (s *State) removeBundle(b *Bundle) {
	s.bundles.remove(b)
	if j, ok := s.jobs.get(JobID(b.Job)); ok && j.Artifacts().GetBundle() == b.Id {
		next := cloneJob(j)
		next.Files = &JobFiles{Artifacts: &pb.Artifacts{Files: j.Artifacts().Files, Bytes: j.Artifacts().Bytes}}
		s.storeJob(j, next)
	}
}

// Bundle returns a bundle, which may not be committed yet.
func (s *State) Bundle(id string) (*Bundle, bool) { return s.bundles.get(id) }

// Bundles returns the bundles whose ids come after the given one, sorted by id.
func (s *State) Bundles(after string) iter.Seq[*Bundle] {
	return func(yield func(*Bundle) bool) {
		for b := range s.bundles.records.ascendFrom(after) {
			if b.Id != after && !yield(b) {
				return
			}
		}
	}
}

// Sources returns what a client has uploaded to a pool.
func (s *State) Sources(pool, client string) iter.Seq[*Bundle] {
	isOwn := func(k bundleKey) bool { return k.kind == sourceKind && k.pool == pool && k.owner == client }
	return s.bundles.inKeyOrder(bundleKey{kind: sourceKind, pool: pool, owner: client}, isOwn)
}

// ValidateBundleID checks the id of a bundle. Stores use it in the names of files.
func ValidateBundleID(id string) error {
	if !isHex(id, 32) {
		return fmt.Errorf("%s is not the id of a bundle", quote(id))
	}
	return nil
}

func isHex(text string, digits int) bool {
	return len(text) == digits && strings.Trim(text, "0123456789abcdef") == ""
}

// validateBundle runs all checks that do not need the state.
func validateBundle(m *pb.Bundle) error {
	isCache := m.GetKind() == cacheKind
	switch name := m.GetCacheName(); {
	case m.GetKind() != artifactsKind && m.GetKind() != sourceKind && !isCache:
		return errors.New("the bundle is of an unknown kind")
	case (m.GetKind() == sourceKind) != (m.GetLease() == 0):
		return errors.New("a source has no lease, and every other bundle has one")
	case isCache != (name != ""), isCache != (m.GetCacheScope() != ""), m.GetReplaced() && !isCache:
		return errors.New("a cache has a name and a scope, and no other bundle has")
	case len(name) > MaxCacheNameLen || strings.ContainsFunc(name, unicode.IsControl):
		return fmt.Errorf("the name of a cache may have at most %d bytes, and no control character", MaxCacheNameLen)
	}
	return cmp.Or(ValidateBundleID(m.GetId()), ValidateName("pool", m.GetPool()), ValidateName("client", m.GetClient()),
		validateTimes("the bundle", m.GetCreatedMs(), m.GetUsedMs()), validateManifest(m.GetManifest()))
}

func validateManifest(m *pb.Manifest) error {
	pieces := m.GetPieces()
	switch {
	case len(pieces) == 0 || len(pieces) > MaxPieces:
		return fmt.Errorf("the bundle has %d pieces, want 1 to %d", len(pieces), MaxPieces)
	case int(m.GetIndexPieces()) > len(pieces), m.GetFiles() < 0, m.GetBytes() < 0, m.GetLeftOutFiles() < 0:
		return errors.New("a number in the bundle's manifest is out of range")
	}
	for i, p := range pieces {
		isStoredSizeValid := p.GetStoredBytes() > 0 && p.GetStoredBytes() <= MaxPieceBytes
		isPlainSizeValid := p.GetPlainBytes() >= 0 && p.GetPlainBytes() <= MaxPieceBytes
		if len(p.GetSha256()) != sha256.Size || !isStoredSizeValid || !isPlainSizeValid {
			return fmt.Errorf("piece %d of the bundle has no SHA-256, or a size that is out of range", i)
		}
	}
	return nil
}

// addBundle adds a bundle. All jobs must have been added before, because a bundle's expiry depends
// on them.
func (b *builder) addBundle(m *pb.Bundle) error {
	if err := validateBundle(m); err != nil {
		return fmt.Errorf("bundle %s: %w", quote(m.GetId()), err)
	}
	record := newBundle(m)
	_, sameKey := b.s.bundles.byKey.get(record)
	if last, _, ok := b.s.bundles.records.max(); sameKey || (ok && last >= m.Id) {
		return misplacedError("bundle " + m.Id)
	}
	b.s.linkBundle(record)
	return nil
}
