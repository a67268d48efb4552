package files

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
)

// Normally a piece counts as stored if its size is right. The code in this file decides when to
// verify its digest as well. Thus one repeated upload repairs all damaged pieces of a source, not
// only the piece that a job failed to read.

// recheckBytes is the size up to which a source's digests are verified whenever it is uploaded
// again. This covers the small bundle with an upload's details, where damage would hide damage in
// the directory itself.
const recheckBytes = 1 << 20

func isStoredSource(b *fsm.Bundle) bool { return b.Kind == sourceKind && b.Committed }

// markForVerification marks all pieces of a bundle as possibly damaged. findMissing then verifies each
// piece's digest, until that has succeeded once.
func (d *disk) markForVerification(b *fsm.Bundle) {
	pieces := map[uint32]bool{}
	for i := range uint32(len(b.Manifest.Pieces)) {
		pieces[i] = true
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.doubted[b.Id] = pieces
	delete(d.lastCheck, b.Id)
}

func (d *disk) forgetDoubts(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.doubted, id)
}

// hasUsablePiece is like hasPiece, but also verifies the digest of a piece that markForVerification has
// marked.
func (d *disk) hasUsablePiece(ctx context.Context, p pieceID) (bool, error) {
	d.mu.Lock()
	doubted := d.doubted[p.bundle.Id]
	isDoubted := doubted[p.number]
	d.mu.Unlock()
	if !isDoubted {
		return d.hasPiece(ctx, d.cluster(), p)
	}
	f, err := d.openPiece(ctx, p)
	if errors.Is(err, errDiskHangs) {
		return false, err
	} else if err != nil {
		return false, context.Cause(ctx)
	}
	f.close()
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(doubted, p.number)
	if len(d.doubted[p.bundle.Id]) == 0 {
		delete(d.doubted, p.bundle.Id)
	}
	return true, nil
}

// markDamagedObjects verifies the bucket's objects of a source that is small or incomplete, for at
// most half of timelimit.FileQuery. It sets the size of each damaged object in stored to -1, so that the
// piece counts as missing.
func (s *Service) markDamagedObjects(ctx context.Context, b *fsm.Bundle, stored objectSizes) {
	if b.Stored > recheckBytes && len(stored.findMissing(b)) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timelimit.FileQuery.At(s.RoundTrip)/2)
	defer cancel()
	isDamaged := make([]bool, len(b.Manifest.Pieces))
	var reads errgroup.Group
	reads.SetLimit(requestsAtOnce)
	for i, size := range stored[b.Id] {
		if p := (pieceID{b, i}); int(i) < len(isDamaged) && size == p.record().StoredBytes && ctx.Err() == nil {
			reads.Go(func() error {
				sum := sha256.New()
				isDamaged[i] = s.bucket.downloadPiece(ctx, p, sum) == nil && !bytes.Equal(sum.Sum(nil), p.record().Sha256)
				return nil
			})
		}
	}
	_ = reads.Wait() // the goroutines return no errors
	for _, i := range selectPieces(b, func(p pieceID) bool { return isDamaged[p.number] }) {
		s.metrics.damaged.Inc()
		stored[b.Id][i] = -1
	}
}
