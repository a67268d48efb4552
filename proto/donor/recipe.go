package donor

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// recipeName is the only file in the bundle of a recipe. No other layer has that name: .git is a
	// directory there.
	recipeName     = ".git"
	maxRecipeBytes = 8 << 20
	// maxHeldPieces is how many pieces of donors a layer's reader holds in memory.
	maxHeldPieces = 2 * (MaxBorrowed + 1)
)

// PackRecipe writes the bundle of a recipe to a file.
func PackRecipe(ctx context.Context, recipe *pb.Recipe, file *os.File) (*bundle.Packed, error) {
	content, err := proto.MarshalOptions{Deterministic: true}.Marshal(recipe)
	if err != nil {
		return nil, err
	}
	var selection bundle.Selection
	selection.AddFile(recipeName, content)
	return bundle.Pack(ctx, nil, &selection, file, bundle.PackOptions{NoTimes: true})
}

// ReadRecipe returns the recipe in a bundle, or nil if the bundle is an ordinary layer.
func ReadRecipe(ctx context.Context, reader *bundle.Reader) (recipe *pb.Recipe, err error) {
	err = reader.ReadFiles(ctx, func(name string) bool { return name == recipeName }, func(e *bundle.Entry, content io.Reader) error {
		if e.Size > maxRecipeBytes {
			return fmt.Errorf("%w: its recipe has %d bytes, at most %d are allowed", bundle.ErrDamaged, e.Size, maxRecipeBytes)
		}
		data, err := io.ReadAll(content)
		if err != nil {
			return err
		}
		recipe = &pb.Recipe{}
		return proto.Unmarshal(data, recipe)
	})
	return recipe, err
}

// Piece names a piece of a donor.
type Piece struct {
	Donor  string // its digest
	Number int
}

// Layer reads the chunks of a recipe that it does not trust.
type Layer struct {
	*bundle.Reader
	Pieces []Piece // the piece that holds each chunk

	chunks  []*pb.Piece
	offsets []int64
	fetch   func(context.Context, Piece) ([]byte, error)

	mu   syncs.WaitMutex // held during a fetch, since the next chunks are mostly in the same piece
	held []heldPiece     // the most recently used last
}

type heldPiece struct {
	Piece
	data []byte
}

// OpenLayer returns the layer that a recipe describes. donors has the manifests of the job's donors by
// their digests, and fetch is called only for their pieces.
func OpenLayer(
	recipe *pb.Recipe,
	donors map[string]*pb.Manifest,
	fetch func(context.Context, Piece) ([]byte, error),
) (_ *Layer, err error) {
	l := &Layer{chunks: recipe.Layer.GetPieces(), fetch: fetch}
	if l.Reader, err = bundle.NewReader(recipe.Layer, l.readChunk); err != nil {
		return nil, err
	}
	l.Pieces = make([]Piece, len(l.chunks))
	l.offsets = make([]int64, len(l.chunks))
	for _, d := range recipe.Donors {
		digest := bundle.Digest(d.Manifest)
		for _, p := range d.Places {
			if p.Chunk < uint32(len(l.chunks)) && p.Piece < uint32(len(donors[digest].GetPieces())) {
				l.Pieces[p.Chunk] = Piece{digest, int(p.Piece)}
				l.offsets[p.Chunk] = int64(p.Offset)
			}
		}
	}
	if slices.Contains(l.Pieces, Piece{}) {
		return nil, fmt.Errorf("%w: its recipe names a chunk that is in none of the job's donors", bundle.ErrDamaged)
	}
	return l, nil
}

// readChunk is a bundle.FetchFunc, so the Reader checks what it returns.
func (l *Layer) readChunk(ctx context.Context, i int) ([]byte, error) {
	data, err := l.holdPiece(ctx, l.Pieces[i])
	end := min(l.offsets[i]+l.chunks[i].StoredBytes, int64(len(data)))
	return data[min(l.offsets[i], end):end], err
}

func (l *Layer) holdPiece(ctx context.Context, p Piece) (data []byte, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.held, func(h heldPiece) bool { return h.Piece == p }); i >= 0 {
		data = l.held[i].data
		l.held = slices.Delete(l.held, i, i+1)
	} else if data, err = l.fetch(ctx, p); err != nil {
		return nil, err
	}
	if len(l.held) == maxHeldPieces {
		l.held = slices.Delete(l.held, 0, 1)
	}
	l.held = append(l.held, heldPiece{p, data})
	return data, nil
}
