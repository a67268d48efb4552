package files

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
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
	p, err := s.awaitPiece(ctx, req.Ref, c.mayRead)
	if err != nil {
		return err
	}
	if c.Kind != auth.Node {
		release, err := s.downloads.acquire(ctx, c.slotKey())
		if err != nil {
			return err
		}
		defer release()
	}
	if f, ok := s.openStoredPiece(p); ok {
		defer f.Close()
		return s.sendPiece(stream, io.NewSectionReader(f, 0, p.record().StoredBytes))
	}
	if c.Kind == auth.Node {
		return refusal(reason.NotFound, "node %s does not have %v", s.Name, p)
	}
	fetch := s.fetchFromAnyPeer
	if p.bundle.InBucket {
		fetch = s.fetchFromBucket
	}
	sp, err := fetch(ctx, p)
	if err != nil {
		return err
	}
	defer sp.close()
	return s.sendPiece(stream, sp.newReader())
}

func (s *Service) sendPiece(stream pb.FileService_GetPieceServer, from *io.SectionReader) error {
	stall := s.watchStall(stream.Context())
	defer stall.Stop()
	return sendChunks(from, func(data []byte) error {
		stall.Reset(stallTimeout)
		s.metrics.sent.Add(float64(len(data)))
		return stream.Send(&pb.PieceData{Data: data})
	})
}

// openStoredPiece opens this node's copy of a piece. It drops a damaged one, which is then fetched again.
func (s *Service) openStoredPiece(p pieceID) (*os.File, bool) {
	if p.bundle.InBucket {
		return nil, false
	}
	f, err := s.disk.openPiece(p)
	switch {
	case errors.Is(err, errDamaged):
		s.metrics.damaged.Inc()
		s.Logger.Warn("dropping a damaged file; another node's copy replaces it", "file", s.disk.path(p), "error", errors.Join(err, s.disk.dropPiece(p)))
	case errors.Is(err, fs.ErrNotExist):
		s.disk.findMissing(p.bundle) // somebody may have removed it
	case err != nil:
		s.Logger.Warn("cannot read a stored file; asking the other nodes", "error", err)
	}
	return f, err == nil
}

// fetchFromAnyPeer gets a piece for a reader, and keeps it if the disk takes it.
func (s *Service) fetchFromAnyPeer(ctx context.Context, p pieceID) (*spool, error) {
	var away []string
	for _, m := range s.otherMembers() {
		sp, err := s.fetchFromPeer(ctx, p, m.ID, false)
		switch {
		case err == nil:
			_ = sp.keepOnDisk() // the node's status reports a failure
			return sp, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case status.Code(err) != codes.NotFound:
			away = append(away, m.Name)
		}
	}
	if len(away) == 0 {
		return nil, lostPiece(p, "no node has it")
	}
	kind := reason.Busy
	if p.bundle.Kind == cacheKind { // a build should not wait for it
		kind = reason.Expired
	}
	return nil, refusal(kind, "read %v: no running node has it, and these nodes do not answer: %s; ask an operator to start them", p, strings.Join(away, ", "))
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
