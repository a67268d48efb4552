package files

import (
	"context"
	"crypto/sha256"
	"io"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/donor"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	maxIndexedChunks    = 1 << 20 // 40 MB
	piecesIndexedAtOnce = 4       // for each client
	indexPieceTimeout   = 30 * time.Second
	// unreadableTimeout is how long a piece that could not be read counts as having no chunks.
	unreadableTimeout = time.Minute
)

// chunkIndex says which chunks the pieces of donors hold. The node reads and hashes each piece itself, so
// no upload can claim a chunk that it lacks. The index is only in memory.
type chunkIndex struct {
	mu     sync.Mutex
	pieces map[indexKey]indexedPiece
	count  int                      // chunks and pieces
	runs   map[string]chan struct{} // by pool and client; closed when the run has ended
}

type indexKey struct {
	bundle string
	number uint32
}

type indexedPiece struct {
	chunks   []chunk
	failedAt time.Time // zero if the piece was read
}

type chunk struct {
	digest         [sha256.Size]byte
	offset, length uint32
}

func (c *chunkIndex) findPiece(p pieceID) (chunks []chunk, isKnown bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	found, ok := c.pieces[indexKey{p.bundle.Id, p.number}]
	return found.chunks, ok && (found.failedAt.IsZero() || time.Since(found.failedAt) < unreadableTimeout)
}

func (c *chunkIndex) addPiece(st *fsm.State, p pieceID, indexed indexedPiece) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.count > maxIndexedChunks {
		c.count = 0
		maps.DeleteFunc(c.pieces, func(key indexKey, old indexedPiece) bool {
			if _, exists := st.Bundle(key.bundle); !exists || c.count > maxIndexedChunks*3/4 {
				return true
			}
			c.count += len(old.chunks) + 1
			return false
		})
	}
	c.pieces[indexKey{p.bundle.Id, p.number}] = indexed
	c.count += len(indexed.chunks) + 1
}

// listUnindexed returns the pieces of donors that the index lacks.
func (c *chunkIndex) listUnindexed(donors []*fsm.Bundle) (pieces []pieceID) {
	for _, b := range donors {
		for i := range uint32(len(b.Manifest.Pieces)) {
			if _, isKnown := c.findPiece(pieceID{b, i}); !isKnown {
				pieces = append(pieces, pieceID{b, i})
			}
		}
	}
	return pieces
}

// startIndexing indexes some pieces of one client in the background, unless a run for that client is
// under way. The channel is closed when the run has ended.
func (s *Service) startIndexing(pieces []pieceID) <-chan struct{} {
	x := &s.chunks
	owner := pieces[0].bundle.Pool + "/" + pieces[0].bundle.Client
	x.mu.Lock()
	defer x.mu.Unlock()
	if running, ok := x.runs[owner]; ok {
		return running
	}
	done := make(chan struct{})
	x.runs[owner] = done
	s.stragglers.Go(func() {
		var reads errgroup.Group
		reads.SetLimit(piecesIndexedAtOnce)
		for _, p := range pieces {
			reads.Go(func() error { return s.indexPiece(p) })
		}
		if err := reads.Wait(); err != nil {
			s.Logger.Debug("cannot read an earlier upload; its client sends those files again", "error", err)
		}
		x.mu.Lock()
		defer x.mu.Unlock()
		delete(x.runs, owner)
		close(done)
	})
	return done
}

func (s *Service) indexPiece(p pieceID) error {
	ctx, cancel := context.WithTimeout(s.background, indexPieceTimeout)
	defer cancel()
	release, err := s.downloads.acquire(ctx, "the index of chunks")
	if err != nil {
		return err
	}
	defer release()
	var indexed indexedPiece
	data, err := s.readWholePiece(ctx, p)
	if err != nil {
		indexed.failedAt = time.Now()
	}
	for offset, stored := range donor.Chunks(data) {
		indexed.chunks = append(indexed.chunks, chunk{sha256.Sum256(stored), uint32(offset), uint32(len(stored))})
		if len(indexed.chunks) == bundle.MaxPieces {
			break
		}
	}
	s.chunks.addPiece(s.Store.Copy(nil), p, indexed)
	return err
}

// readWholePiece returns a checked piece from this node's disk, another node or the bucket.
func (s *Service) readWholePiece(ctx context.Context, p pieceID) ([]byte, error) {
	content, closeContent, err := s.openAbsentPiece(ctx, caller{}, p, &pb.GetPieceRequest{})
	if err != nil {
		return nil, err
	}
	defer closeContent()
	data := make([]byte, content.Size())
	if _, err := io.ReadFull(content, data); err != nil {
		return nil, err
	}
	return data, nil
}
