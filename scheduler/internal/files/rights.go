package files

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// caller is the identity of a call's sender. For a worker, proof names the attempt for which it
// calls.
type caller struct {
	auth.Identity
	proof *pb.LeaseProof
}

func callerOf(ctx context.Context, proof *pb.LeaseProof) caller { return caller{auth.From(ctx), proof} }

// identifyStream returns the caller of a stream that this node serves itself.
func (s *Service) identifyStream(ctx context.Context, method string, proof *pb.LeaseProof) (_ caller, err error) {
	if auth.From(ctx).Kind == auth.Unverified {
		ctx, err = s.Confirm(ctx, method)
	}
	return callerOf(ctx, proof), err
}

// slotKey returns the key under which the caller's concurrent transfers are limited. It includes a
// worker's name, since the workers of a pool share one capability.
func (c caller) slotKey() string {
	if c.Kind == auth.Worker {
		return c.Name() + "/" + c.proof.GetWorker()
	}
	return c.Name()
}

// holder returns the calling worker in the form that state commands use, or nil if the caller is
// not a worker.
func (c caller) holder() *pb.Holder {
	if c.Kind != auth.Worker {
		return nil
	}
	key := sha256.Sum256(c.proof.GetInstanceKey())
	return &pb.Holder{Pool: c.proof.GetPool(), Worker: c.proof.GetWorker(), KeySha256: key[:]}
}

// provenAttempt returns the attempt for which a worker calls.
func (c caller) provenAttempt(st *fsm.State) (*fsm.Job, *fsm.Attempt, error) {
	switch {
	case c.Kind != auth.Worker:
		return nil, nil, refusal(reason.Denied, "only the worker that runs a job may do this")
	case c.proof == nil:
		return nil, nil, refusal(reason.Denied, "a worker must name the lease for which it transfers files")
	case !slices.Contains(c.Pools, c.proof.Pool):
		return nil, nil, refusal(reason.Denied, "the worker's capability is not for the pool that it names")
	}
	j, a, ok := st.Attempt(fsm.LeaseID(c.proof.Lease))
	h := c.holder()
	isOfNamedJob := ok && uint64(j.ID) == c.proof.Job
	if !isOfNamedJob || j.Pool != h.Pool || !a.HeldBy(h.Worker, h.KeySha256) {
		return nil, nil, refusal(reason.Fenced, "lease %d of job %d is unknown, or belongs to another worker", c.proof.Lease, c.proof.Job)
	}
	return j, a, nil
}

// runningJob returns the job for which a worker calls, unless its lease has ended.
func (c caller) runningJob(st *fsm.State) (*fsm.Job, error) {
	j, a, err := c.provenAttempt(st)
	if err == nil && a.Outcome != nil {
		return nil, refusal(reason.Fenced, "lease %d of job %d has ended", a.Lease, j.ID)
	}
	return j, err
}

// sourceOwner returns the client for which the caller may upload a source or clear caches in a pool.
func (c caller) sourceOwner(pool, asked string) (string, error) {
	if c.Kind&(auth.Admin|auth.Operator|auth.Submit) == 0 {
		return "", refusal(reason.Denied, "a %s capability cannot upload a directory: use a submit capability", c.Kind)
	}
	if err := fsm.ValidateName("pool", pool); err != nil {
		return "", refusal(reason.Invalid, "%v", err)
	}
	if err := c.MayUsePool(pool); err != nil {
		return "", err
	}
	return c.SubmitsFor(asked)
}

// mayWrite allows only the bundle's uploader, and other nodes, to store its pieces. It does not
// check whether the bundle is still wanted: the state decides that.
func (c caller) mayWrite(st *fsm.State, b *fsm.Bundle) error {
	if c.Kind == auth.Node {
		return nil
	}
	if b.Kind == sourceKind {
		_, err := c.sourceOwner(b.Pool, b.Client)
		return err
	}
	_, a, err := c.provenAttempt(st)
	if err == nil && uint64(a.Lease) != b.Lease {
		return refusal(reason.Denied, "upload %s does not belong to lease %d", b.Id, a.Lease)
	}
	return err
}

// mayRead checks that the caller may download a bundle. A worker may read its job's source, inputs
// and caches. Clients and operators may read the artifacts of the jobs that they may see.
func (c caller) mayRead(st *fsm.State, b *fsm.Bundle) error {
	switch {
	case c.Kind == auth.Node:
		return nil
	case c.Kind == auth.Worker:
		return c.mayWorkerRead(st, b)
	case b.Kind != artifactsKind:
		return refusal(reason.Denied, "only workers may read uploaded directories and caches")
	}
	own, err := c.findArtifacts(st, fsm.JobID(b.Job))
	if err == nil && own.Id != b.Id {
		return unknownBundle(b.Id)
	}
	return err
}

func (c caller) mayWorkerRead(st *fsm.State, b *fsm.Bundle) error {
	j, err := c.runningJob(st)
	switch {
	case err != nil:
		return err
	case !slices.Contains(j.Needs(), b.Id) && !isCacheOfJob(st, j, b):
		return refusal(reason.Denied, "files %s are neither the source, an input nor a cache of job %d", b.Id, j.ID)
	case !b.Committed:
		return unknownBundle(b.Id)
	}
	return nil
}

// isCacheOfJob reports whether a bundle is a saved cache that the job may read.
func isCacheOfJob(st *fsm.State, j *fsm.Job, b *fsm.Bundle) bool {
	return b.Kind == cacheKind && b.Pool == j.Pool && readsScope(st, j, b.CacheScope)
}

func readsScope(st *fsm.State, j *fsm.Job, scope string) bool {
	return scope != "" && (scope == st.CacheScope(j) || scope == st.ReadScope(j))
}

// findArtifacts returns the artifacts of a job that the caller may see.
func (c caller) findArtifacts(st *fsm.State, id fsm.JobID) (*fsm.Bundle, error) {
	j, err := st.Job(id)
	if err != nil {
		return nil, err
	}
	if err := c.MaySee(st, j); err != nil {
		return nil, err
	}
	b, refused := st.ArtifactsOf(id)
	if refused != nil {
		return nil, refused
	}
	return b, nil
}

// admitDownload makes a client's download of artifacts end when their job is no longer shared with it.
func (s *Service) admitDownload(ctx context.Context, c caller, b *fsm.Bundle) (err error) {
	if c.Kind != auth.Submit {
		return nil
	}
	var j *fsm.Job
	s.Store.View(func(st *fsm.State) { j, err = st.Job(fsm.JobID(b.Job)) })
	if err != nil {
		return err
	}
	return auth.AdmitReader(ctx, c.Identity, j)
}

func unknownBundle(id string) error {
	return refusal(reason.Expired, "files %s are unknown: they have expired, or their upload was not completed in time", id)
}

// rightsCheck is caller.mayRead or caller.mayWrite.
type rightsCheck func(*fsm.State, *fsm.Bundle) error

func findBundle(st *fsm.State, id string, check rightsCheck) (*fsm.Bundle, error) {
	if err := fsm.ValidateBundleID(id); err != nil {
		return nil, refusal(reason.Invalid, "%v", err)
	}
	b, ok := st.Bundle(id)
	if !ok {
		return nil, unknownBundle(id)
	}
	return b, check(st, b)
}

// awaitBundle is findBundle on a node whose state may lag behind the leader's. It refuses only after
// it has caught up.
func (s *Service) awaitBundle(ctx context.Context, id string, check rightsCheck) (b *fsm.Bundle, err error) {
	isDecided := func() bool {
		s.Store.View(func(st *fsm.State) { b, err = findBundle(st, id, check) })
		return err == nil || hasReason(err, reason.Invalid)
	}
	for until := time.Now().Add(timelimit.FileRecord.At(s.RoundTrip)); !isDecided(); {
		// A new record or lease usually arrives in a moment, but a missing right does not.
		if _, leads := s.Store.Leading(); leads || hasReason(err, reason.Denied) || time.Now().After(until) {
			if err := s.Store.CatchUp(ctx); err != nil {
				return nil, fmt.Errorf("node %s cannot check the right to files %s: %w", s.Name, id, err)
			}
			isDecided()
			break
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return nil, err
		}
	}
	return b, err
}

// awaitPiece returns a piece that the caller may use, and that this node can reach.
func (s *Service) awaitPiece(ctx context.Context, ref *pb.PieceRef, check rightsCheck) (pieceID, error) {
	b, err := s.awaitBundle(ctx, ref.GetBundle(), check)
	if err != nil {
		return pieceID{}, err
	}
	if n := len(b.Manifest.Pieces); int64(ref.Piece) >= int64(n) {
		return pieceID{}, refusal(reason.Invalid, "there is no piece %d of %v, only %d pieces", ref.Piece, b, n)
	}
	return pieceID{b, ref.Piece}, s.checkBucket(b)
}
