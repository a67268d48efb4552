// Package bundle is the format of artifacts, uploaded sources and caches: a tar stream and its
// index, cut into pieces that are compressed one by one. It selects files, packs them, and reads
// and unpacks bundles from senders that it does not trust. How pieces travel and where they are
// stored is up to its callers. docs/design/bundles.md describes the format.
package bundle

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/pb"
)

// Limits of the format.
const (
	MaxPieces           = 8192
	MaxPieceBytes       = 16 << 20 // before compression
	MaxStoredPieceBytes = 17 << 20
	MaxFiles            = 2_000_000
	MaxBytes            = MaxPieces * MaxPieceBytes

	maxIndexBytes  = 256 << 20
	maxNameBytes   = 4096 // also limits the length of a link's target
	maxHeaderBytes = 12 << 10
	blockBytes     = 512
	trailerBytes   = 2 * blockBytes
)

// ErrDamaged is wrapped by the errors about a bundle that breaks the rules of the format or
// does not match its manifest.
var ErrDamaged = errors.New("the bundle is damaged")

func damagedf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// Limits bounds the content of a bundle. Zero leaves only the limit of the format.
type Limits struct {
	Files int64 // number of files, links and directories
	Bytes int64 // total size of the files, unpacked
}

// Check returns a *LimitError if the totals exceed a limit.
func (l Limits) Check(files, bytes int64) error {
	if l.Files <= 0 || l.Files > MaxFiles {
		l.Files = MaxFiles
	}
	if l.Bytes <= 0 || l.Bytes > MaxBytes {
		l.Bytes = MaxBytes
	}
	switch {
	case files > l.Files:
		return &LimitError{Limit: LimitFiles, Max: l.Files}
	case bytes > l.Bytes:
		return &LimitError{Limit: LimitBytes, Max: l.Bytes}
	}
	return nil
}

// Limit says which limit a LimitError is about.
type Limit string

// The limits that a bundle can exceed.
const (
	LimitFiles Limit = "files"
	LimitBytes Limit = "bytes"
	LimitIndex Limit = "index" // bytes of the index, which are mostly names
)

// LimitError says that there are too many files, or that they are too large. The caller knows
// which setting the limit came from, and should add its name.
type LimitError struct {
	Limit Limit
	Max   int64
}

func (e *LimitError) Error() string {
	switch e.Limit {
	case LimitFiles:
		return fmt.Sprintf("the number of files and directories exceeds the limit of %d", e.Max)
	case LimitIndex:
		return fmt.Sprintf("the list of file names exceeds the limit of %s", bytesize.Size(e.Max))
	}
	return fmt.Sprintf("the total size of the files exceeds the limit of %s", bytesize.Size(e.Max))
}

// CheckManifest returns an error unless m could describe a bundle. It bounds the sizes of the
// pieces by m's totals, so a limit on the totals also limits the work of reading the bundle.
func CheckManifest(m *pb.Manifest) error {
	pieces := m.GetPieces()
	switch {
	case len(pieces) > MaxPieces:
		return damagedf("it has %d pieces, and the limit is %d", len(pieces), MaxPieces)
	case m.GetChanges() != nil:
		artifacts, changes := SplitChanges(m)
		return cmp.Or(CheckManifest(artifacts), CheckManifest(changes))
	case m.GetIndexPieces() == 0 || int64(m.IndexPieces) >= int64(len(pieces)):
		return damagedf("its manifest must list pieces of both the files and the index")
	case m.Files < 0 || m.Bytes < 0:
		return damagedf("its totals are negative")
	}
	if err := (Limits{}).Check(m.Files, m.Bytes); err != nil {
		return err
	}
	var stream, index int64
	for i, p := range pieces {
		if len(p.GetSha256()) != sha256.Size {
			return damagedf("piece %d has no valid SHA-256 digest", i)
		}
		isStoredSizeValid := p.StoredBytes > 0 && p.StoredBytes <= MaxStoredPieceBytes
		isPlainSizeValid := p.PlainBytes > 0 && p.PlainBytes <= MaxPieceBytes
		if !isStoredSizeValid || !isPlainSizeValid {
			return damagedf("piece %d has an impossible size (%d bytes, %d compressed)", i, p.PlainBytes, p.StoredBytes)
		}
		if i < firstIndexPiece(m) {
			stream += p.PlainBytes
		} else {
			index += p.PlainBytes
		}
	}
	if index > maxIndexBytes {
		return &LimitError{Limit: LimitIndex, Max: maxIndexBytes}
	}
	if stream < m.Bytes+m.Files*blockBytes+trailerBytes ||
		stream > m.Bytes+m.Files*(maxHeaderBytes+blockBytes)+trailerBytes {
		return damagedf("the sizes of its pieces do not match its totals")
	}
	return nil
}

func firstIndexPiece(m *pb.Manifest) int { return len(m.Pieces) - int(m.IndexPieces) }

// Digest identifies a bundle's content: it is the hexadecimal SHA-256 of its pieces' digests.
func Digest(m *pb.Manifest) string {
	sum := sha256.New()
	for _, p := range m.GetPieces() {
		sum.Write(p.GetSha256())
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// StoredBytes returns the size of all pieces, compressed.
func StoredBytes(m *pb.Manifest) int64 {
	var total int64
	for _, p := range m.GetPieces() {
		total += p.GetStoredBytes()
	}
	return total
}

// IsPiece reports whether stored are the bytes of a piece.
func IsPiece(stored []byte, p *pb.Piece) bool {
	digest := sha256.Sum256(stored)
	return int64(len(stored)) == p.StoredBytes && bytes.Equal(digest[:], p.Sha256)
}
