// Package pieces keeps the compressed pieces of the uploads that a worker has downloaded. It checks each
// piece at every use, so it syncs nothing, and no failure here fails a job. See docs/design/bundles.md.
package pieces

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
	"github.com/weirbuild/weir/internal/text/stablefmt"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

const (
	maxBytes     = 5 << 30
	idleTimeout  = 24 * time.Hour // as for uploads in the cluster
	trimInterval = 10 * time.Minute
	// MinFreeBytes is the free space below which no piece is kept. Jobs may need it, and a node on the same
	// disk refuses files below 2 GiB.
	MinFreeBytes = 3 << 30
	// fileOverhead counts for each file beside its size, and so bounds the number of files.
	fileOverhead = 32 << 10
)

var pieceName = lazyregexp.New(`^[0-9a-f]{64}$`)

// Store is a directory with a file for each piece. A file's time is that of its last use.
type Store struct {
	dir            string
	limit, minFree int64
	locks          syncs.KeyLocks[string] // by file

	mu    sync.Mutex
	bytes int64 // as of the last removal, plus what was written since
}

// NewStore returns the store in dir, which it makes when it first needs it.
func NewStore(dir string) *Store { return &Store{dir: dir, limit: maxBytes, minFree: MinFreeBytes} }

// Bundle is a bundle whose pieces are read through a store.
type Bundle struct {
	store  *Store
	owner  string
	pieces []*pb.Piece
	fetch  bundle.FetchFunc
}

// Open returns a bundle whose pieces are shared only with other bundles of the same owner.
func (s *Store) Open(owner string, m *pb.Manifest, fetch bundle.FetchFunc) Bundle {
	return Bundle{s, owner, m.Pieces, fetch}
}

func (b Bundle) findFile(i int) string {
	return filepath.Join(b.store.dir, fmt.Sprintf("%x", sha256.Sum256(stablefmt.Appendf(nil, "%q %x", b.owner, b.pieces[i].Sha256))))
}

// Fetch is a bundle.FetchFunc. The caller must check the piece, which may come straight from the cluster.
func (b Bundle) Fetch(ctx context.Context, i int) ([]byte, error) {
	file := b.findFile(i)
	unlock, err := b.store.locks.Lock(ctx, file)
	if err != nil {
		return nil, err
	}
	defer unlock()
	data, err := os.ReadFile(file)
	if err == nil && bundle.IsPiece(data, b.pieces[i]) {
		_ = os.Chtimes(file, time.Time{}, time.Now()) // otherwise the piece expires earlier
		return data, nil
	}
	data, err = b.fetch(ctx, i)
	if err == nil {
		b.store.keepPiece(file, data)
	}
	return data, err
}

// Prefetch downloads a piece if the store lacks it, and can keep it.
func (b Bundle) Prefetch(ctx context.Context, i int) error {
	if _, err := os.Stat(b.findFile(i)); err == nil || !b.store.hasRoom() {
		return nil
	}
	_, err := b.Fetch(ctx, i)
	return err
}

func (s *Store) hasRoom() bool {
	isMade := owndir.Make(filepath.Dir(s.dir), 0o700) == nil && os.MkdirAll(s.dir, 0o700) == nil
	return isMade && diskspace.Shortage(s.dir, s.minFree) == ""
}

func (s *Store) keepPiece(file string, data []byte) {
	if !s.hasRoom() || os.WriteFile(file, data, 0o600) != nil {
		_ = os.Remove(file) // a file that stays fails its next check
		return
	}
	s.mu.Lock()
	s.bytes += int64(len(data)) + fileOverhead
	isFull := s.bytes > s.limit
	s.mu.Unlock()
	if isFull {
		s.Prune(func() bool { return true })
	}
}

// Maintain removes expired pieces until ctx ends.
func (s *Store) Maintain(ctx context.Context) {
	for err := ctx.Err(); err == nil; err = retry.Sleep(ctx, trimInterval) {
		s.Prune(func() bool { return true })
	}
}

// Prune removes the least recently used pieces, until none has expired, a tenth of the limit is free,
// and enough returns true. It reports whether it has removed any.
func (s *Store) Prune(enough func() bool) (hasRemoved bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	entries, _ := os.ReadDir(s.dir) // missing until the first upload
	var files []fs.FileInfo
	s.bytes = 0
	for _, e := range entries {
		if info, err := e.Info(); err == nil && pieceName.MatchString(e.Name()) {
			files = append(files, info)
			s.bytes += info.Size() + fileOverhead
		}
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int { return a.ModTime().Compare(b.ModTime()) })
	for _, info := range files {
		if time.Since(info.ModTime()) < idleTimeout && s.bytes <= s.limit*9/10 && enough() {
			break
		}
		if os.Remove(filepath.Join(s.dir, info.Name())) == nil {
			s.bytes -= info.Size() + fileOverhead
			hasRemoved = true
		}
	}
	return hasRemoved
}
