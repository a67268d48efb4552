package bundle

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// decoderSlack is the room beyond the end of a piece that the decoder's fast path needs.
const decoderSlack = 64

// defaultParallelism is one piece fewer than packing holds, because a reader also holds each piece's
// compressed form.
const defaultParallelism = bufferedBytes/usualPieceBytes - 1

// pieceReader reads some pieces of a bundle in order, and fetches the next few in the background.
type pieceReader struct {
	// position is the read offset in the uncompressed concatenation of all pieces. The caller may
	// move it forward into any piece of the plan.
	position int64
	err      error // why a piece could not be read

	ctx     context.Context
	cancel  context.CancelFunc
	reader  *Reader
	decoder *zstd.Decoder
	plan    []int       // the pieces that are still to be fetched
	largest int64       // the size of the plan's largest piece, but at least usualPieceBytes
	slots   []*readSlot // the pieces that have been started and not read, in order
	current []byte
	end     int64 // the offset at which current ends
}

type readSlot struct {
	piece   int
	plain   []byte
	err     error
	loading sync.WaitGroup
}

// planRange appends to plan the pieces that hold the uncompressed bytes from start to end.
// Successive calls must pass ascending ranges.
func (r *Reader) planRange(plan []int, start, end int64) []int {
	piece, found := slices.BinarySearch(r.starts, start)
	if !found {
		piece--
	}
	if len(plan) > 0 {
		piece = max(piece, plan[len(plan)-1]+1)
	}
	for ; r.starts[piece] < end; piece++ {
		plan = append(plan, piece)
	}
	return plan
}

func (r *Reader) openPieces(ctx context.Context, plan []int) (*pieceReader, error) {
	largest := int64(usualPieceBytes)
	for _, piece := range plan {
		// An incompressible piece is stored slightly larger than its plain size. The factor keeps
		// that from reducing the number of slots.
		largest = max(largest, r.manifest.Pieces[piece].PlainBytes, r.manifest.Pieces[piece].StoredBytes*15/16)
	}
	decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(defaultParallelism),
		zstd.WithDecoderMaxMemory(MaxPieceBytes), zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	return &pieceReader{ctx: ctx, cancel: cancel, reader: r, decoder: decoder, plan: plan, largest: largest}, nil
}

func (p *pieceReader) Read(data []byte) (int, error) {
	for p.err == nil && p.position >= p.end {
		if len(p.plan) == 0 && len(p.slots) == 0 {
			return 0, io.EOF
		}
		p.awaitNextPiece()
	}
	if p.err != nil {
		return 0, p.err
	}
	n := copy(data, p.current[int64(len(p.current))-(p.end-p.position):])
	p.position += int64(n)
	return n, nil
}

// awaitNextPiece makes the next piece the current one, and reuses the buffer of the previous one.
func (p *pieceReader) awaitNextPiece() {
	buffer := p.current
	for len(p.plan) > 0 && len(p.slots) < p.countSlots() {
		slot := &readSlot{piece: p.plan[0], plain: buffer}
		slot.loading.Go(func() { slot.plain, slot.err = p.loadPiece(slot.piece, slot.plain) })
		p.plan = p.plan[1:]
		p.slots = append(p.slots, slot)
		buffer = nil
	}
	next := p.slots[0]
	next.loading.Wait()
	p.slots = slices.Delete(p.slots, 0, 1)
	p.current = next.plain
	p.end = p.reader.starts[next.piece+1]
	p.err = next.err
}

// countSlots returns how many pieces may be in memory now.
func (p *pieceReader) countSlots() int {
	usualPieces := defaultParallelism
	if p.reader.parallelism != nil {
		usualPieces = p.reader.parallelism()
	}
	return int(max(2, int64(usualPieces)*usualPieceBytes/p.largest))
}

func (p *pieceReader) loadPiece(i int, buffer []byte) ([]byte, error) {
	if err := p.ctx.Err(); err != nil {
		return nil, err
	}
	piece := p.reader.manifest.Pieces[i]
	stored, err := p.reader.fetch(p.ctx, i)
	if err != nil {
		return nil, fmt.Errorf("read piece %d of the bundle: %w", i, err)
	}
	if !IsPiece(stored, piece) {
		return nil, damagedf("piece %d does not match its digest", i)
	}
	plain, err := p.decoder.DecodeAll(stored, slices.Grow(buffer[:0], int(piece.PlainBytes)+decoderSlack))
	if err != nil || int64(len(plain)) != piece.PlainBytes {
		return nil, damagedf("piece %d does not decompress to its %d bytes", i, piece.PlainBytes)
	}
	return plain, nil
}

// Close cancels the running fetches and waits for them to return.
func (p *pieceReader) Close() error {
	p.cancel()
	for _, slot := range p.slots {
		slot.loading.Wait()
	}
	p.decoder.Close()
	return nil
}
