//go:build unix

package bundle

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
)

func TestReaderFollowsItsParallelism(t *testing.T) {
	t.Parallel()
	const pieces, limit = 12, 7
	var content []byte
	for i := range pieces {
		content = append(content, bytes.Repeat([]byte{byte(i)}, usualPieceBytes)...)
	}
	source := makeTree(t, "")
	check(t, source.WriteFile("f", content, 0o644))
	packed := packTree(t, source, PackOptions{})

	var arrivals sync.WaitGroup
	arrivals.Add(limit)
	reader, err := NewReader(packed.Manifest, func(ctx context.Context, piece int) ([]byte, error) {
		if piece < limit { // The test hangs unless these pieces are fetched at once.
			arrivals.Done()
			arrivals.Wait()
		}
		return packed.ReadPiece(ctx, piece)
	})
	check(t, err)
	var isReading atomic.Bool
	random := rand.New(rand.NewPCG(1, 1))
	reader.SetParallelism(func() int {
		if isReading.Load() {
			return 1 + random.IntN(limit)
		}
		return limit
	})

	check(t, reader.ReadFiles(t.Context(), func(string) bool { return true }, func(_ *Entry, file io.Reader) error {
		isReading.Store(true)
		got, err := io.ReadAll(file)
		if !bytes.Equal(got, content) {
			t.Errorf("the %d bytes that were read differ from the file's", len(got))
		}
		return err
	}))
}
