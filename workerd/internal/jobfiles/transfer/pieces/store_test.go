package pieces

import (
	"bytes"
	"context"
	"crypto/sha256"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func TestPiecesAreFetchedOnlyIfNotKeptWhole(t *testing.T) {
	s := &Store{dir: t.TempDir() + "/files/pieces", limit: 4 * fileOverhead}
	m := &pb.Manifest{}
	for i := range byte(3) {
		digest := sha256.Sum256([]byte{i})
		m.Pieces = append(m.Pieces, &pb.Piece{Sha256: digest[:], StoredBytes: 1})
	}
	var fetches atomic.Int32
	fetch := func(_ context.Context, i int) ([]byte, error) {
		fetches.Add(1)
		return []byte{byte(i)}, nil
	}
	expectFetches := func(when string, want int32, b Bundle, pieces ...int) {
		t.Helper()
		var reads sync.WaitGroup
		for _, i := range pieces {
			reads.Go(func() {
				if data, err := b.Fetch(t.Context(), i); err != nil || !bytes.Equal(data, []byte{byte(i)}) {
					t.Errorf("%s: piece %d is %v, %v", when, i, data, err)
				}
			})
		}
		reads.Wait()
		if got := fetches.Swap(0); got != want {
			t.Errorf("%s: %d fetches, want %d", when, got, want)
		}
	}
	own := s.Open("a", m, fetch)
	expectFetches("at first", 3, own, 0, 0, 0, 1, 2)
	testenv.Must(t, os.WriteFile(own.findFile(1), []byte{9}, 0o600))
	expectFetches("after damage", 1, own, 0, 1, 1)
	testenv.Must(t, os.Chtimes(own.findFile(1), time.Time{}, time.Now().Add(-idleTimeout-time.Hour)))
	s.Prune(func() bool { return true })
	expectFetches("after a day", 1, own, 0, 1, 2)
	testenv.Must(t, os.Chtimes(own.findFile(2), time.Time{}, time.Now().Add(-time.Hour)))
	expectFetches("for another client", 1, s.Open("b", m, fetch), 0)
	expectFetches("within the limit", 0, own, 0, 1)
	expectFetches("beyond the limit", 1, own, 2)
	s.Prune(func() bool { return false })
	s.minFree = 1 << 60
	expectFetches("on a full disk", 2, own, 0, 0)
}
