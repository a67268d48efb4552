package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

const (
	stallTimeout       = time.Minute     // for the next bytes of a transfer with the bucket
	callerStallTimeout = 3 * time.Minute // for the next message of a caller, whose transfers may share a slow line
	pieceTimeout       = 2 * time.Minute // for a whole piece to reach another node or the bucket
	stragglerTimeout   = 2 * time.Second // for the other copies, once a majority has a piece; their nodes fetch it later
)

// watchStall ends a stream unless the timer is reset or stopped in time.
func (s *Service) watchStall(ctx context.Context) *time.Timer {
	return time.AfterFunc(callerStallTimeout, func() {
		auth.End(ctx, refusal(reason.Busy, "node %s ended a transfer that made no progress for %v: try again", s.Name, callerStallTimeout))
	})
}

// PutPiece stores a piece. Another node's piece is stored on this node only.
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
	if !isCopy { // nodes limit their copies themselves: they would deadlock if they waited for each other here
		release, err := s.uploads.acquire(ctx, c.slotKey())
		if err != nil {
			return err
		}
		defer release()
	}
	noteProgress := func(bytes int) {
		stall.Reset(callerStallTimeout)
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
	case b.Kind == cacheKind && sp.keepOnDisk() == nil:
		sp.close()
		return nil
	}
	return s.replicateSpool(ctx, sp)
}

// neededCopies returns the nodes whose copies of a bundle count, and how many of them make it durable.
func (s *Service) neededCopies(b *fsm.Bundle) (counts func(raftnode.NodeID) bool, needed int) {
	if b.Kind == cacheKind {
		return func(raftnode.NodeID) bool { return true }, 1
	}
	voters, majority := s.voters()
	return func(id raftnode.NodeID) bool { return voters[id] }, majority
}

// replicateSpool stores a piece on all members at once, and returns when enough of them have it. It
// closes the spool when the last copy has ended.
func (s *Service) replicateSpool(ctx context.Context, sp *spool) error {
	type result struct {
		node raftnode.NodeID
		err  error
	}
	members := s.node.Members()
	results := make(chan result, len(members))
	copying, cancel := context.WithTimeout(context.Background(), pieceTimeout) // without the caller's metadata
	defer time.AfterFunc(stragglerTimeout, cancel)                             // the timer starts when this function returns
	s.stragglers.Go(func() {
		var copies sync.WaitGroup
		for _, m := range members {
			copies.Go(func() { results <- result{m.ID, s.copySpool(copying, sp, m)} })
		}
		copies.Wait()
		cancel()
		sp.close()
	})
	counts, needed := s.neededCopies(sp.piece.bundle)
	var failures []error
	for stored, left := 0, len(members); left > 0; left-- {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case r := <-results:
			if r.err != nil {
				failures = append(failures, r.err)
			} else if counts(r.node) {
				if stored++; stored >= needed {
					return nil
				}
			}
		}
	}
	return tooFewCopies(sp.piece, needed, len(members), failures)
}

// tooFewCopies explains why a piece is not durable. Trying again does not help if too many disks are full,
// and not soon if they are broken.
func tooFewCopies(p pieceID, needed, members int, failures []error) error {
	var texts []string
	withRoom, working := members, members
	for _, err := range failures {
		texts = append(texts, err.Error())
		if hasReason(err, reason.Full) {
			withRoom--
			working--
		} else if hasReason(err, reason.StoreBroken) {
			working--
		}
	}
	slices.Sort(texts)
	text := fmt.Sprintf("store %v: it must be on %d of the nodes, but %s", p, needed, strings.Join(texts, "; "))
	if withRoom < needed {
		return refusal(reason.Full, "%s: ask an operator to make room", text)
	}
	if working < needed {
		return refusal(reason.StoreBroken, "%s: ask an operator to repair the disks", text)
	}
	return refusal(reason.Busy, "%s", text)
}

// copySpool stores a piece on one member, which may be this node.
func (s *Service) copySpool(ctx context.Context, sp *spool, to raftnode.Member) error {
	if to.ID == s.node.ID() {
		return sp.keepOnDisk()
	}
	switch err := s.pushSpool(ctx, sp, to.ID); {
	case err == nil:
		return nil
	case status.Code(err) == codes.ResourceExhausted:
		return refusal(reason.Full, "%s", status.Convert(err).Message())
	case hasReason(err, reason.StoreBroken):
		return refusal(reason.StoreBroken, "%s", status.Convert(err).Message())
	default:
		return fmt.Errorf("node %s did not take it (%s)", to.Name, status.Convert(err).Message())
	}
}

func (s *Service) pushSpool(ctx context.Context, sp *spool, to raftnode.NodeID) error {
	release, err := s.pushes.acquire(ctx, string(to))
	if err != nil {
		return err
	}
	defer release()
	conn, err := s.Bulk.Conn(string(to))
	if err != nil {
		return err
	}
	stream, err := pb.NewFileServiceClient(conn).PutPiece(ctx)
	if err != nil {
		return err
	}
	if err = stream.Send(&pb.PutPieceRequest{Ref: sp.piece.ref(), Local: true, Record: selectSmallRecord(sp.piece.bundle)}); err == nil {
		err = sendChunks(sp.newReader(), func(data []byte) error {
			s.metrics.sent.Add(float64(len(data)))
			return stream.Send(&pb.PutPieceRequest{Data: data})
		})
	}
	if err == nil || err == io.EOF { // the other node has ended the stream, and says why
		_, err = stream.CloseAndRecv()
	}
	return err
}
