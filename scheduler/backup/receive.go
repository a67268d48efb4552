package backup

import (
	"io"

	"github.com/weirbuild/weir/proto/pb"
)

// Pieces is the stream in which a node sends a file.
type Pieces interface {
	Recv() (*pb.SnapshotPiece, error)
}

// Receive reads a file from its pieces.
func Receive(from Pieces) io.Reader { return &pieceReader{from: from} }

type pieceReader struct {
	from Pieces
	rest []byte
}

func (r *pieceReader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		piece, err := r.from.Recv()
		if err != nil {
			return 0, err
		}
		r.rest = piece.Data
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
