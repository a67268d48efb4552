package files

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const sameBucketAdvice = "ask an operator to give all nodes the same --files-bucket"

// SignPiece returns a request with which the caller transfers a piece directly to or from the bucket.
func (s *Service) SignPiece(ctx context.Context, req *pb.SignPieceRequest) (*pb.SignedRequest, error) {
	c := callerOf(ctx, req.Ref.GetProof())
	check := c.mayRead
	if req.Put {
		check = c.mayWrite
	}
	p, err := s.awaitPiece(ctx, req.Ref, check)
	if err != nil {
		return nil, err
	}
	if !p.bundle.InBucket {
		return nil, refusal(reason.Refused, "%v is stored on the nodes, not in a bucket: transfer it through a node", p)
	}
	signed, err := s.bucket.signRequest(ctx, p, req.Put)
	return signed, s.reportBucketError(ctx, err)
}

// checkBucket refuses a bundle that is stored in the bucket if this node has no bucket configured.
// Another node may have one.
func (s *Service) checkBucket(b *fsm.Bundle) error {
	if b.InBucket && s.bucket == nil {
		return refusal(reason.StoreBroken, "node %s has no --files-bucket, so it cannot reach %v: %s", s.Name, b, sameBucketAdvice)
	}
	return nil
}

// checkSameBucket refuses an upload whose pieces another node finds in its bucket, and this node does not.
func (s *Service) checkSameBucket(ctx context.Context, b *fsm.Bundle) error {
	name, err := s.findNodeWithOtherBucket(ctx, b)
	if name != "" {
		return refusal(reason.Refused, "store %v: nodes %s and %s use different buckets: %s", b, s.Name, name, sameBucketAdvice)
	}
	return err
}

// findNodeWithOtherBucket returns the name of a node whose bucket has a piece that this node's bucket lacks, or "".
func (s *Service) findNodeWithOtherBucket(ctx context.Context, b *fsm.Bundle) (name string, err error) {
	answers := slices.Collect(s.askMembers(ctx, s.otherMembers(), &pb.MissingPiecesRequest{Bundle: b.Id}))
	missing, err := s.findMissingHere(ctx, b) // check here after asking the others, since pieces may still be arriving
	for _, a := range answers {
		if err == nil && slices.ContainsFunc(missing, func(i uint32) bool { return a.has(pieceID{b, i}) }) {
			return a.member.Name, nil
		}
	}
	return "", err
}

// fetchFromBucket gets a piece for a reader that cannot reach the bucket. It removes the damaged object
// of a source, so that it can be uploaded again. Other objects stay: the next read may succeed.
func (s *Service) fetchFromBucket(ctx context.Context, p pieceID) (*spool, error) {
	download := func(w io.Writer) error { return s.bucket.downloadPiece(ctx, p, w) }
	sp, err := s.spoolPiece(ctx, p, false, download)
	if errors.Is(err, errNoObject) { // the leader may not have copied it yet after a restore
		var clusters []string
		if clusters, err = s.bucket.listClusters(ctx); err == nil {
			err = s.bucket.adoptPiece(ctx, p, s.formerClusters(clusters))
		}
		if err == nil {
			sp, err = s.spoolPiece(ctx, p, false, download)
		}
	}
	if p.bundle.Kind != cacheKind && (errors.Is(err, errNoObject) || errors.Is(err, errDamaged)) {
		s.health.setBadObject(p, true)
	}
	switch {
	case errors.Is(err, errNoObject):
		return nil, lostPiece(p, "it is not in the --files-bucket of node "+s.Name)
	case errors.Is(err, errDamaged):
		s.metrics.damaged.Inc()
		if p.bundle.Kind == sourceKind {
			err = errors.Join(err, s.bucket.removeObject(ctx, p.bundle.Id, p.number))
		}
		s.Logger.Warn("the bucket has sent a damaged object", "object", s.bucket.key(p), "files", p.bundle.String(), "error", err)
		return nil, refusal(reason.Expired, "read %v: its object in the bucket is damaged; %s", p, adviseOnLoss(p.bundle))
	}
	return sp, s.reportBucketError(ctx, err)
}
