package files

import (
	"context"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/donor"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// Small pieces are sent inside the BeginUpload and FindBundle calls. That saves calls and a
// connection. It also avoids waiting for a follower, which learns of a commit only with the next
// entry or after Raft's CommitTimeout. This is only an optimisation: after any failure here, the
// caller uses PutPiece or GetPiece, which report the error.

const (
	maxSmallPieces   = 16
	smallBundleBytes = 256 << 10
	smallIndexBytes  = 1 << 20
)

// storeSmallPieces stores the pieces that came with BeginUpload, and reports whether the whole
// bundle is now durable.
func (s *Service) storeSmallPieces(ctx context.Context, b *fsm.Bundle, pieces [][]byte) bool {
	isSmall := len(pieces) <= maxSmallPieces && b.Stored <= smallBundleBytes
	if !isSmall || len(pieces) != len(b.Manifest.Pieces) || b.InBucket {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, timelimit.SmallFiles.At(s.RoundTrip))
	defer cancel()
	result := make(chan error, 1)
	s.stragglers.Go(func() { // use a goroutine, since a call to a hanging disk ignores ctx
		var stores errgroup.Group
		for i, data := range pieces {
			stores.Go(func() error { return s.storeSmallPiece(ctx, pieceID{b, uint32(i)}, data) })
		}
		result <- stores.Wait()
	})
	select {
	case err := <-result:
		return err == nil
	case <-ctx.Done():
		return false
	}
}

func (s *Service) storeSmallPiece(ctx context.Context, p pieceID, data []byte) error {
	s.metrics.received.Add(float64(len(data)))
	sp, err := s.spoolPiece(ctx, p, false, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
	if err != nil {
		return err
	}
	return s.storeSpool(ctx, sp, false)
}

// selectSmallRecord returns the bundle's record to send along with each copy of a piece, or nil if
// the record is too large to send with every piece.
func selectSmallRecord(b *fsm.Bundle) *pb.Bundle {
	if len(b.Manifest.Pieces) > maxSmallPieces {
		return nil
	}
	return b.Bundle
}

// findPieceToStore returns the piece that a PutPiece stream names. If another node sends the
// bundle's record along, it trusts that record instead of waiting for its own state. If the state
// never gets the record, a sweep removes the piece.
func (s *Service) findPieceToStore(ctx context.Context, c caller, first *pb.PutPieceRequest) (pieceID, error) {
	record := first.Record
	number := first.Ref.GetPiece()
	isRecordFromNode := c.Kind == auth.Node && record != nil && !record.InBucket
	isUsable := isRecordFromNode &&
		fsm.ValidateBundleID(record.Id) == nil &&
		(bundle.CheckManifest(record.Manifest) == nil || donor.IsDonor(record.Manifest))
	if !isUsable || int64(number) >= int64(len(record.Manifest.Pieces)) {
		return s.awaitPiece(ctx, first.Ref, c.mayWrite)
	}
	return pieceID{&fsm.Bundle{Bundle: record, Stored: bundle.StoredBytes(record.Manifest)}, number}, nil
}

// addSmallPieces returns a bundle's record with the pieces that this node has: all of a small bundle, or else
// those of a small index. record is what the caller may see of b.
func (s *Service) addSmallPieces(ctx context.Context, b *fsm.Bundle, record *pb.Bundle) *pb.Bundle {
	if b.InBucket || len(record.Manifest.Pieces) > maxSmallPieces || s.disk.recentFailure() != nil {
		return record
	}
	ctx, cancel := context.WithTimeout(ctx, timelimit.SmallFiles.At(s.RoundTrip))
	defer cancel()
	record = proto.CloneOf(record)
	record.SmallPieces = make([][]byte, len(record.Manifest.Pieces))
	firstIndexPiece := len(record.Manifest.Pieces) - int(record.Manifest.IndexPieces)
	room := int64(smallIndexBytes)
	for i, piece := range slices.Backward(record.Manifest.Pieces) {
		room -= piece.StoredBytes
		isWanted := i >= firstIndexPiece || b.Stored <= smallBundleBytes
		if isWanted && room >= 0 {
			record.SmallPieces[i] = s.readSmallPiece(ctx, pieceID{b, uint32(i)})
		}
	}
	return record
}

// readSmallPiece returns nil if this node cannot read the piece.
func (s *Service) readSmallPiece(ctx context.Context, p pieceID) []byte {
	f, err := s.openStoredPiece(ctx, p)
	if err != nil {
		return nil
	}
	defer f.close()
	data := make([]byte, p.record().StoredBytes)
	if _, err := f.ReadAt(data, 0); err != nil {
		return nil
	}
	s.metrics.sent.Add(float64(len(data)))
	return data
}
