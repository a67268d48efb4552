package files

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// peerStallTimeout is how long another node may take to send the next part of a piece.
const peerStallTimeout = 10 * time.Second

// GetPiece sends a piece whose digest it has checked. Another node gets it only from this node's disk.
func (s *Service) GetPiece(req *pb.GetPieceRequest, stream pb.FileService_GetPieceServer) error {
	ctx := stream.Context()
	c, err := s.identifyStream(ctx, pb.FileService_GetPiece_FullMethodName, req.Ref.GetProof())
	if err != nil {
		return err
	}
	p, err := s.awaitReadablePiece(ctx, req.Ref, c)
	if err != nil {
		return err
	}
	if err := s.admitDownload(ctx, c, p.bundle); err != nil {
		return err
	}
	if c.Kind != auth.Node {
		release, err := s.downloads.acquire(ctx, c.slotKey())
		if err != nil {
			return err
		}
		defer release()
	}
	f, diskErr := s.openStoredPiece(ctx, p)
	if diskErr == nil {
		defer f.close()
		return s.sendPiece(stream, io.NewSectionReader(f, 0, p.record().StoredBytes))
	}
	var sp *spool
	switch mayHaveIt := errors.Is(diskErr, errDiskHangs); {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case c.Kind == auth.Node && mayHaveIt:
		return s.diskRefusal(diskErr)
	case c.Kind == auth.Node:
		return refusal(reason.NotFound, "node %s does not have %v", s.Name, p)
	case p.bundle.InBucket:
		if sp, err = s.fetchFromBucket(ctx, p); err != nil {
			return err
		}
	default:
		var away []string
		if sp, away = s.fetchFromAnyPeer(ctx, p); mayHaveIt {
			away = append(away, s.Name)
		}
		if sp == nil {
			return cmp.Or(context.Cause(ctx), s.explainAbsence(c, p, away))
		}
	}
	defer sp.close()
	return s.sendPiece(stream, sp.newReader())
}

func (s *Service) sendPiece(stream pb.FileService_GetPieceServer, from *io.SectionReader) error {
	stall := s.watchStall(stream.Context())
	defer stall.Stop()
	return sendChunks(from, func(data []byte) error {
		stall.Reset(callerStallTimeout)
		s.metrics.sent.Add(float64(len(data)))
		return stream.Send(&pb.PieceData{Data: data})
	})
}

// openStoredPiece opens this node's copy of a piece. It drops a damaged one, which is then fetched again.
func (s *Service) openStoredPiece(ctx context.Context, p pieceID) (*watchedFile, error) {
	if p.bundle.InBucket {
		return nil, fs.ErrNotExist
	}
	f, err := s.disk.openPiece(ctx, p)
	switch {
	case errors.Is(err, errDamaged):
		s.disk.doubtBundle(p.bundle)
	case errors.Is(err, fs.ErrNotExist):
		s.disk.forgetBundle(p.bundle.Id) // somebody may have removed it
	case err != nil && ctx.Err() == nil && !errors.Is(err, errDiskHangs):
		s.Logger.Warn("cannot read a stored file; asking the other nodes", "error", err)
		s.disk.doubtBundle(p.bundle)
	}
	return f, err
}

func (s *Service) reportDamage(p pieceID, err error) {
	s.metrics.damaged.Inc()
	s.Logger.Warn("dropping a damaged file; another node's copy replaces it", "file", s.disk.path(p), "error", err)
}

// fetchFromAnyPeer gets a piece, and keeps it if the disk takes it. If no node sends it, it returns the
// nodes that may have it.
func (s *Service) fetchFromAnyPeer(ctx context.Context, p pieceID) (_ *spool, away []string) {
	for _, m := range s.otherMembers() {
		sp, err := s.fetchFromPeer(ctx, p, m.ID, false)
		if err == nil {
			_ = sp.keepOnDisk() // the node's status reports a failure
			return sp, nil
		}
		if status.Code(err) != codes.NotFound {
			away = append(away, m.Name)
		}
	}
	return nil, away
}

// explainAbsence refuses a piece that no running node has. A job waits for files that may come back.
func (s *Service) explainAbsence(c caller, p pieceID, away []string) error {
	isForJob, whyAwaited := c.Kind == auth.Worker, explainReturn(s.Store.Copy(nil), p.bundle, s.Store.Now())
	switch isCache := p.bundle.Kind == cacheKind; {
	case len(away) > 0 && isCache: // a build should not wait for it
		return refusal(reason.Expired, "read %v: %s", p, describeAway(away))
	case len(away) > 0 && isForJob:
		return refusal(reason.FilesAway, "read %v: %s", p, describeAway(away))
	case len(away) > 0:
		return refusal(reason.Busy, "read %v: %s", p, describeAway(away))
	case whyAwaited != "" && isForJob && !isCache:
		return refusal(reason.FilesAway, "read %v: %s", p, whyAwaited)
	}
	return lostPiece(p, "no node has it")
}

func lostPiece(p pieceID, why string) error {
	return refusal(reason.Expired, "read %v: %s: it was lost, or the cluster was restored from a snapshot, which has no files; %s", p, why, adviseOnLoss(p.bundle))
}

func adviseOnLoss(b *fsm.Bundle) string {
	switch b.Kind {
	case artifactsKind:
		return "run the job again"
	case sourceKind:
		return "upload the directory again"
	}
	return "a later build saves the cache again"
}

func (s *Service) fetchFromPeer(ctx context.Context, p pieceID, from raftnode.NodeID, diskOnly bool) (*spool, error) {
	conn, err := s.Bulk.Conn(string(from))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return s.spoolPiece(ctx, p, diskOnly, func(w io.Writer) error {
		stall := time.AfterFunc(peerStallTimeout, cancel)
		defer stall.Stop()
		stream, err := pb.NewFileServiceClient(conn).GetPiece(ctx, &pb.GetPieceRequest{Ref: p.ref(), Local: true})
		if err != nil {
			return err
		}
		return receiveChunks(w, stream.Recv, func(bytes int) {
			stall.Reset(peerStallTimeout)
			s.metrics.received.Add(float64(bytes))
		})
	})
}
