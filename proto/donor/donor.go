// Package donor is the format in which an upload borrows from earlier ones. A layer is cut into small
// pieces, its chunks. A donor holds chunks in large pieces, and a recipe says where those of a layer are.
// docs/design/bundles.md describes the design.
package donor

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"os"
	"slices"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// MaxBorrowed is how many earlier donors a layer may use. With their own donors, the layers of
	// a job then stay within fsm.MaxLayers.
	MaxBorrowed = 7

	pieceBytes  = 4 << 20
	lengthBytes = 4 // before each chunk, big-endian
)

// IsDonor reports whether a manifest describes a donor. Unlike other bundles, a donor has no index.
// Its chunks are already compressed, so each piece's stored size equals its plain size.
func IsDonor(m *pb.Manifest) bool {
	isInvalid := func(p *pb.Piece) bool {
		size := p.GetStoredBytes()
		isSizeValid := size > 0 && size <= bundle.MaxPieceBytes
		return len(p.GetSha256()) != sha256.Size || !isSizeValid || p.PlainBytes != size
	}
	count := len(m.GetPieces())
	if count == 0 || count > bundle.MaxPieces {
		return false
	}
	return m.IndexPieces == 0 && !slices.ContainsFunc(m.Pieces, isInvalid)
}

// Pack writes a donor with some chunks of a layer to an empty file. There must be at least one.
func Pack(ctx context.Context, layer *bundle.Packed, chunks []int, file *os.File) (*pb.Donor, error) {
	d := &pb.Donor{Manifest: &pb.Manifest{}}
	var piece []byte
	for n, i := range chunks {
		chunk, err := layer.ReadPiece(ctx, i)
		if err != nil {
			return nil, fmt.Errorf("read the packed files: %w", err)
		}
		piece = binary.BigEndian.AppendUint32(piece, uint32(len(chunk)))
		d.Places = append(d.Places, &pb.ChunkPlace{Chunk: uint32(i), Piece: uint32(len(d.Manifest.Pieces)), Offset: uint32(len(piece))})
		piece = append(piece, chunk...)
		size := int64(len(piece))
		if n+1 < len(chunks) && size+layer.Manifest.Pieces[chunks[n+1]].StoredBytes < pieceBytes {
			continue
		}
		if _, err := file.Write(piece); err != nil {
			return nil, fmt.Errorf("store the packed files: %w", err)
		}
		digest := sha256.Sum256(piece)
		d.Manifest.Pieces = append(d.Manifest.Pieces, &pb.Piece{Sha256: digest[:], StoredBytes: size, PlainBytes: size})
		piece = piece[:0]
	}
	return d, nil
}

// Chunks returns the offset and the bytes of each chunk in a donor's piece. It stops where the piece
// breaks the format.
func Chunks(piece []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for start := lengthBytes; start < len(piece); {
			length := binary.BigEndian.Uint32(piece[start-lengthBytes:])
			if int64(length) > int64(len(piece)-start) || !yield(start, piece[start:][:length]) {
				return
			}
			start += int(length) + lengthBytes
		}
	}
}
