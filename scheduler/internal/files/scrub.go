package files

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/weirbuild/weir/internal/network/pace"
	"github.com/weirbuild/weir/internal/retry"
)

// scrubRate is how many bytes a second a node reads to find damaged pieces: a tebibyte in three days.
const scrubRate = 4 << 20

// scrubDisk reads all pieces again and again, so that damage is found while other nodes have good copies.
func (s *Service) scrubDisk(ctx context.Context) error {
	limit := &pace.Limiter{BytesPerSecond: scrubRate}
	for {
		if err := retry.Sleep(ctx, s.SweepInterval); err != nil {
			return err
		}
		bundles := slices.Collect(s.Store.Copy(nil).Bundles(""))
		// A node that restarts before the end of a pass must not always miss the same bundles.
		rand.Shuffle(len(bundles), func(i, j int) { bundles[i], bundles[j] = bundles[j], bundles[i] })
		for _, b := range bundles {
			if !isKeptOnNodes(b) || b.Replaced {
				continue
			}
			for i := range uint32(len(b.Manifest.Pieces)) {
				if err := limit.Wait(ctx, max(chunkBytes, s.scrubPiece(ctx, pieceID{b, i}))); err != nil {
					return err
				}
			}
		}
	}
}

// scrubPiece replaces a piece that is damaged or cannot be read, and returns how many bytes it has read.
func (s *Service) scrubPiece(ctx context.Context, p pieceID) int64 {
	f, err := s.openStoredPiece(ctx, p)
	switch {
	case err == nil:
		f.close()
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, errDiskHangs):
		return 0
	case !errors.Is(err, errDamaged):
		// The file cannot be read. A damaged piece needs nothing here: it was dropped, and
		// refillDisk copies it again.
		sp, _ := s.fetchAndKeep(ctx, p, s.otherIDs())
		if sp == nil {
			s.Logger.Warn("no other node can replace a file that cannot be read", "file", s.disk.path(p))
			break
		}
		sp.close()
	}
	return p.record().StoredBytes
}

// recheckObjects forgets the bad objects that have been repaired, or are no longer needed. The leader's
// sweep finds missing objects too, but only a reader finds damaged ones.
func (s *Service) recheckObjects(ctx context.Context) error {
	for {
		if err := retry.Sleep(ctx, s.SweepInterval); err != nil {
			return err
		}
		for _, p := range s.health.listBadObjects() {
			b, isKnown := s.Store.Copy(nil).Bundle(p.bundle.Id)
			sum := sha256.New()
			isInBucket := isKnown && b.InBucket
			isIntact := isInBucket && s.bucket.downloadPiece(ctx, p, sum) == nil && bytes.Equal(sum.Sum(nil), p.record().Sha256)
			if !isInBucket || isIntact {
				s.health.setBadObject(p, false)
			}
		}
	}
}

func (h *health) setBadObject(p pieceID, isBad bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.badObjects[p.bundle.Id] = p
	if !isBad {
		delete(h.badObjects, p.bundle.Id)
	}
}

func (h *health) listBadObjects() []pieceID {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Values(h.badObjects))
}
