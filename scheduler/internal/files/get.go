package files

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

const keepAliveInterval = time.Second

// GetPiece verifies a piece's digest and sends the piece. For a node in another zone, it serves
// only what is on this node's disk, and does not fetch it from elsewhere.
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
	if err := c.checkPiece(p); err != nil {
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
	if f, err := s.openStoredPiece(ctx, p); err == nil {
		defer f.close()
		return s.sendPiece(stream, io.NewSectionReader(f, 0, p.record().StoredBytes))
	}
	stop := s.keepReaderWaiting(stream)
	content, closeContent, err := s.openAbsentPiece(ctx, c, p, req)
	stop()
	if err != nil {
		return err
	}
	defer closeContent()
	return s.sendPiece(stream, content)
}

// openAbsentPiece gets a piece that was not on this node's disk a moment ago.
func (s *Service) openAbsentPiece(
	ctx context.Context,
	c caller,
	p pieceID,
	req *pb.GetPieceRequest,
) (_ *io.SectionReader, closeContent func(), _ error) {
	isPeer := c.Kind == auth.Node
	if p.bundle.InBucket && !isPeer {
		sp, err := s.fetchFromBucket(ctx, p)
		if err != nil {
			return nil, nil, err
		}
		return sp.newReader(), sp.close, nil
	}
	holders := convertIDs[raftnode.NodeID](req.FetchFrom)
	if !isPeer {
		holders = s.otherIDs()
	}
	if len(holders) > 0 {
		fetch, err := s.arrivals.beginFetch(ctx, p)
		if err != nil {
			return nil, nil, err
		}
		defer fetch.end()
	} else if req.AwaitArrival {
		s.arrivals.awaitPush(ctx, p)
	}
	f, diskErr := s.openStoredPiece(ctx, p)
	if diskErr == nil {
		return io.NewSectionReader(f, 0, p.record().StoredBytes), func() { f.close() }, nil
	}
	sp, away := s.fetchAndKeep(ctx, p, holders)
	switch mayHaveIt := errors.Is(diskErr, errDiskHangs); {
	case sp != nil:
		return sp.newReader(), sp.close, nil
	case isPeer && mayHaveIt:
		return nil, nil, s.diskRefusal(diskErr)
	case isPeer:
		return nil, nil, cmp.Or(context.Cause(ctx), refusal(reason.NotFound, "node %s does not have %v", s.Name, p))
	case mayHaveIt:
		away = append(away, s.Name)
	}
	return nil, nil, cmp.Or(context.Cause(ctx), s.explainAbsence(c, p, away))
}

// keepReaderWaiting sends empty messages until stop is called, so that the reader does not time out
// while this node fetches the piece over a slow link. It sends none while this node receives no
// bytes from any other node.
func (s *Service) keepReaderWaiting(stream pb.FileService_GetPieceServer) (stop func()) {
	ctx, cancel := context.WithCancel(stream.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		for retry.Sleep(ctx, keepAliveInterval) == nil {
			if slices.ContainsFunc(s.otherIDs(), s.isSending) && stream.Send(&pb.PieceData{}) != nil {
				return
			}
		}
	})
	return func() {
		cancel()
		sending.Wait()
	}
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
		s.disk.markForVerification(p.bundle)
	case errors.Is(err, fs.ErrNotExist):
		s.disk.forgetBundle(p.bundle.Id) // the file may have been deleted, so check the bundle again
	case err != nil && ctx.Err() == nil && !errors.Is(err, errDiskHangs):
		s.Logger.Warn("cannot read a stored file; asking the other nodes", "error", err)
		s.disk.markForVerification(p.bundle)
	}
	return f, err
}

func (s *Service) reportDamage(p pieceID, err error) {
	s.metrics.damaged.Inc()
	s.Logger.Warn("dropping a damaged file; another node's copy replaces it", "file", s.disk.path(p), "error", err)
}

// explainAbsence returns the error for a piece that no running node has. If the piece may come
// back, a worker gets FilesAway, which makes its job wait.
func (s *Service) explainAbsence(c caller, p pieceID, away []string) error {
	isForJob := c.Kind == auth.Worker
	whyAwaited := explainReturn(s.Store.Copy(nil), p.bundle, s.Store.Now())
	switch isCache := p.bundle.Kind == cacheKind; {
	case len(away) > 0 && isCache: // a build should not wait for a cache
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
	return refusal(reason.Expired,
		"read %v: %s: it was lost, or the cluster was restored from a snapshot, which has no files; %s", p, why, adviseOnLoss(p.bundle))
}

const lostArtifactsAdvice = "run the job again, or ask an operator to bring back a copy of the files (docs/operate/files.md)"

func adviseOnLoss(b *fsm.Bundle) string {
	switch b.Kind {
	case artifactsKind:
		return lostArtifactsAdvice
	case sourceKind:
		return "upload the directory again"
	}
	return "a later build saves the cache again"
}
