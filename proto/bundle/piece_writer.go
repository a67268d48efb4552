package bundle

import (
	"crypto/sha256"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	// usualPieceBytes is the default size of a piece. It is smaller than the format allows, so that
	// several cores can work with little memory.
	usualPieceBytes = 4 << 20
	// bufferedBytes limits the total size of the uncompressed pieces in memory. Two pieces are
	// allowed even if they exceed it.
	bufferedBytes = 20 << 20
)

// pieceWriter cuts what is written to it into pieces, compresses them in parallel, and writes
// them to a file in order.
type pieceWriter struct {
	written int64 // bytes, before compression
	started int   // pieces handed to the compressor so far

	packed      *Packed
	fileBytes   int64
	encoder     *zstd.Encoder
	split       SplitFunc // may be nil
	pieceBytes  int
	bufferBytes int
	slots       []writeSlot // a ring: piece i uses slot i%len(slots)
}

type writeSlot struct {
	plain, stored []byte
	digest        [sha256.Size]byte
	compressing   sync.WaitGroup
}

func newPieceWriter(file *os.File, expectedBytes int64) (*pieceWriter, error) {
	pieceBytes := usualPieceBytes
	for pieceBytes < MaxPieceBytes && expectedBytes/int64(pieceBytes) > MaxPieces-4 {
		pieceBytes *= 2
	}
	slots := max(2, min(bufferedBytes/pieceBytes, runtime.GOMAXPROCS(0)+1))
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(slots-1),
		zstd.WithWindowSize(1<<20), zstd.WithEncoderCRC(false))
	if err != nil {
		return nil, err
	}
	return &pieceWriter{
		packed: &Packed{Manifest: &pb.Manifest{}, file: file}, encoder: encoder, slots: make([]writeSlot, slots),
		pieceBytes: pieceBytes, bufferBytes: int(min(expectedBytes, int64(pieceBytes))),
	}, nil
}

func (w *pieceWriter) currentSlot() *writeSlot { return &w.slots[w.started%len(w.slots)] }

func (w *pieceWriter) Write(data []byte) (int, error) {
	for rest := data; len(rest) > 0; {
		slot := w.currentSlot()
		if slot.plain == nil {
			slot.plain = make([]byte, 0, w.bufferBytes)
		}
		n := min(len(rest), w.pieceBytes-len(slot.plain))
		end := -1
		if w.split != nil {
			end = w.split(rest[:n])
		}
		if end >= 0 {
			n = end
		}
		slot.plain = append(slot.plain, rest[:n]...)
		rest = rest[n:]
		if end >= 0 || len(slot.plain) == w.pieceBytes {
			if err := w.cutPiece(); err != nil {
				return 0, err
			}
		}
	}
	w.written += int64(len(data))
	return len(data), nil
}

// cutPiece ends the current piece, unless it is empty, and frees the slot for the next.
func (w *pieceWriter) cutPiece() error {
	slot := w.currentSlot()
	if len(slot.plain) == 0 {
		return nil
	}
	if w.started == MaxPieces {
		return &LimitError{Limit: LimitBytes, Max: MaxBytes}
	}
	slot.compressing.Go(func() {
		slot.stored = w.encoder.EncodeAll(slot.plain, slices.Grow(slot.stored[:0], w.encoder.MaxEncodedSize(len(slot.plain))))
		slot.digest = sha256.Sum256(slot.stored)
	})
	w.started++
	return w.storePieces(w.started - len(w.slots) + 1)
}

// storePieces waits for the first n pieces, and writes those that are not yet in the file.
func (w *pieceWriter) storePieces(n int) error {
	for m := w.packed.Manifest; len(m.Pieces) < n; {
		slot := &w.slots[len(m.Pieces)%len(w.slots)]
		slot.compressing.Wait()
		if _, err := w.packed.file.WriteAt(slot.stored, w.fileBytes); err != nil {
			return fmt.Errorf("store the packed files: %w", err)
		}
		m.Pieces = append(m.Pieces, &pb.Piece{
			Sha256: slices.Clone(slot.digest[:]), StoredBytes: int64(len(slot.stored)), PlainBytes: int64(len(slot.plain)),
		})
		w.packed.offsets = append(w.packed.offsets, w.fileBytes)
		w.fileBytes += int64(len(slot.stored))
		slot.plain = slot.plain[:0]
	}
	return nil
}

func (w *pieceWriter) finishPieces() (*Packed, error) {
	if err := w.cutPiece(); err != nil {
		return nil, err
	}
	return w.packed, w.storePieces(w.started)
}

func (w *pieceWriter) close() {
	for i := range w.slots {
		w.slots[i].compressing.Wait()
	}
}
