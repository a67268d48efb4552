package files

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

const (
	stallTimeout       = time.Minute     // for the next bytes of a transfer with the bucket, or of a push to another node
	callerStallTimeout = 3 * time.Minute // for the next message of a caller, whose transfers may share a slow link
	pieceTimeout       = 2 * time.Minute // for a whole piece to reach the bucket
)

// watchStall returns a timer that ends the caller's stream after callerStallTimeout, unless it is
// reset or stopped.
func (s *Service) watchStall(ctx context.Context) *time.Timer {
	return time.AfterFunc(callerStallTimeout, func() {
		auth.End(ctx, refusal(reason.Busy, "node %s ended a transfer that made no progress for %v: try again", s.Name, callerStallTimeout))
	})
}

// PutPiece stores a piece. A piece from a client or worker is replicated; a copy from another node
// is stored only on this node.
func (s *Service) PutPiece(stream pb.FileService_PutPieceServer) error {
	ctx := stream.Context()
	stall := s.watchStall(ctx)
	defer stall.Stop()
	first, err := stream.Recv()
	if err == io.EOF {
		return refusal(reason.Invalid, "the upload names no piece")
	} else if err != nil {
		return err
	}
	c, err := s.identifyStream(ctx, pb.FileService_PutPiece_FullMethodName, first.Ref.GetProof())
	if err != nil {
		return err
	}
	p, err := s.findPieceToStore(ctx, c, first)
	if err != nil {
		return err
	}
	isCopy := c.Kind == auth.Node
	if isCopy && len(first.FetchFrom) > 0 {
		stall.Stop()
		if err := s.fetchOnRequest(ctx, p, convertIDs[raftnode.NodeID](first.FetchFrom)); err != nil {
			return err
		}
		return stream.SendAndClose(&pb.PutPieceReply{})
	}
	noteArrival := func() {}
	if isCopy {
		// A copy takes no upload slot, since nodes that waited for each other's slots would
		// deadlock. The sending node limits its copies itself.
		push := s.arrivals.beginPush(p)
		defer push.end()
		noteArrival = push.noteProgress
	} else {
		release, err := s.uploads.acquire(ctx, c.slotKey())
		if err != nil {
			return err
		}
		defer release()
	}
	noteProgress := func(bytes int) {
		stall.Reset(callerStallTimeout)
		noteArrival()
		s.metrics.received.Add(float64(bytes))
	}
	sp, err := s.spoolPiece(ctx, p, isCopy, func(w io.Writer) error {
		noteProgress(len(first.Data))
		if _, err := w.Write(first.Data); err != nil {
			return err
		}
		return receiveChunks(w, stream.Recv, noteProgress)
	})
	stall.Stop()
	if errors.Is(err, errDamaged) {
		return refusal(reason.Invalid, "store %v: %v", p, err)
	} else if err != nil {
		return err
	}
	if err := s.storeSpool(ctx, sp, isCopy); err != nil {
		return err
	}
	return stream.SendAndClose(&pb.PutPieceReply{})
}

// storeSpool makes a piece as durable as its bundle needs, and closes the spool.
func (s *Service) storeSpool(ctx context.Context, sp *spool, isCopy bool) error {
	switch b := sp.piece.bundle; {
	case b.InBucket:
		defer sp.close()
		return s.reportBucketError(ctx, s.bucket.putPiece(ctx, sp.piece, sp.newReader()))
	case isCopy:
		defer sp.close()
		return sp.keepOnDisk()
	}
	l := s.readLayout()
	needsOneCopy := sp.piece.bundle.Kind == cacheKind && !l.zones.NeedsTwo()
	if needsOneCopy && sp.keepOnDisk() == nil {
		sp.close()
		return nil
	}
	return s.replicateSpool(ctx, sp, l)
}
