package upload

import (
	"context"
	"fmt"
	"math/bits"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/restic/chunker"
	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/donor"
	"github.com/weirbuild/weir/proto/pb"
)

// A fresh CI runner has no saved stack. So it cuts a stack's first layer into chunks, and sends only
// those that none of its client's earlier uploads holds. Such a layer "borrows". It is stored as a recipe,
// which says where each chunk is, and as donors, the bundles that hold the chunks. Package donor has the format.

const (
	// A layer borrows only if its size is between these. The chunks of a larger one would fill whole pieces.
	minBorrowingBytes = 1 << 20
	maxBorrowingBytes = 8 << 30
	// Chunks are on average half as large again as these. Those of .git compress no further, so a small size costs nothing.
	minChunkBytes    = 64 << 10
	minGitChunkBytes = 16 << 10
	// chunkPolynomial must never change, or uploads would share no chunk with those of other releases.
	chunkPolynomial = chunker.Pol(0x3DA3358B4DC173)
)

// FindChunksFunc returns donors that have some of the chunks.
type FindChunksFunc func(ctx context.Context, chunks []*pb.Piece) []*pb.Donor

// postponed is the layer number of a pending file that is left for the next layer.
const postponed = Pending - 1

// beginBorrowing reports whether the first layer borrows. If so, it postpones the untracked files: later
// uploads keep a donor alive, and must not prolong the storage of a stray secret.
func (s *stack) beginBorrowing(ctx context.Context) (borrows bool) {
	if s.findChunks == nil || s.replacesDonors || len(s.layers) > 0 {
		return false
	}
	isTracked := s.listTracked(ctx)
	isLent := func(f *tree.File) bool { return s.isGit || isTracked[f.Name] }
	var bytes int64
	for i := range s.files {
		if f := &s.files[i]; isLent(f) {
			bytes += f.Size
		}
	}
	if bytes < minBorrowingBytes || bytes > maxBorrowingBytes {
		return false
	}
	for i := range s.files {
		if f := &s.files[i]; !isLent(f) {
			f.Layer = postponed
		}
	}
	return true
}

// shouldBorrowAgain reports whether over a quarter of .git is pending, as after its packs were rewritten. The
// cluster has most of their chunks, but only the first layer of a stack borrows.
func (s *stack) shouldBorrowAgain() bool {
	if !s.isGit || s.findChunks == nil || s.replacesDonors {
		return false
	}
	var total, changed int64
	for i := range s.files {
		total += s.files[i].Size
		if s.files[i].Layer == Pending {
			changed += s.files[i].Size
		}
	}
	return changed > max(minBorrowingBytes, total/4)
}

// listTracked returns the names in the indexes of s.repositoryNames, and the directories above them.
func (s *stack) listTracked(ctx context.Context) map[string]bool {
	isTracked := map[string]bool{".": true}
	for _, repository := range s.repositoryNames {
		// After an error, the files are merely sent in full.
		out, _ := gitcmd.Run(ctx, filepath.Join(s.dir, filepath.FromSlash(repository)), nil, "ls-files", "-z")
		for name := range strings.SplitSeq(out, "\x00") {
			for name = path.Join(".", repository, name); !isTracked[name]; name = path.Dir(name) {
				isTracked[name] = true
			}
		}
	}
	return isTracked
}

// newSplitFunc cuts where the content says so. An edit then changes only the chunks around it.
func (s *stack) newSplitFunc(expectedBytes int64) bundle.SplitFunc {
	least := uint(minChunkBytes)
	if s.isGit {
		least = minGitChunkBytes
	}
	for expectedBytes/int64(least) > bundle.MaxPieces*3/4 {
		least *= 2
	}
	return chunker.NewBase(chunkPolynomial, chunker.WithBaseBoundaries(least, 8*least),
		chunker.WithBaseAverageBits(bits.TrailingZeros(least/2))).NextSplitPoint
}

// putBorrowing stores a layer as a recipe, and a donor with the chunks that the cluster lacks. It returns
// a manifest with the digest of the recipe's bundle and the totals of the layer.
func (s *stack) putBorrowing(ctx context.Context, layer *bundle.Packed) (*pb.Manifest, error) {
	donors, err := s.renewDonors(ctx, s.findChunks(ctx, layer.Manifest.Pieces))
	if err != nil {
		return nil, err
	}
	recipe := &pb.Recipe{Layer: layer.Manifest, Donors: donors}
	donorFile, err := osfile.CreateNameless(filepath.Dir(s.file), "layer-")
	if err != nil {
		return nil, fmt.Errorf("make a scratch file: %w", err)
	}
	defer donorFile.Close()
	var own *bundle.Packed
	if missing := listMissingChunks(recipe); len(missing) > 0 {
		d, err := donor.Pack(ctx, layer, missing, donorFile)
		if err != nil {
			return nil, err
		}
		recipe.Donors = append(recipe.Donors, d)
		own = bundle.NewPacked(d.Manifest, donorFile)
	}
	placeRepeatedChunks(recipe)
	puts, ctx := errgroup.WithContext(ctx)
	puts.Go(func() error { return s.putRecipe(ctx, recipe) })
	if own != nil {
		puts.Go(func() error { return s.store.Put(ctx, own, s.sending) })
	}
	if err := puts.Wait(); err != nil {
		return nil, err
	}
	return &pb.Manifest{Pieces: s.borrowed[0].Pieces, Files: layer.Manifest.Files, Bytes: layer.Manifest.Bytes}, nil
}

func (s *stack) putRecipe(ctx context.Context, recipe *pb.Recipe) error {
	file, err := osfile.CreateNameless(filepath.Dir(s.file), "layer-")
	if err != nil {
		return fmt.Errorf("make a scratch file: %w", err)
	}
	defer file.Close()
	packed, err := donor.PackRecipe(ctx, recipe, file)
	if err != nil {
		return err
	}
	s.borrowed = []*pb.Manifest{packed.Manifest}
	for _, d := range recipe.Donors {
		s.borrowed = append(s.borrowed, d.Manifest)
	}
	return s.store.Put(ctx, packed, nil)
}

// renewDonors returns those of the donors that the store still has.
func (s *stack) renewDonors(ctx context.Context, donors []*pb.Donor) ([]*pb.Donor, error) {
	var renewals errgroup.Group
	for i, d := range donors {
		renewals.Go(func() error {
			isThere, err := s.store.Renew(ctx, d.Manifest)
			if !isThere {
				donors[i] = nil
			}
			return err
		})
	}
	err := renewals.Wait()
	return slices.DeleteFunc(donors, func(d *pb.Donor) bool { return d == nil }), err
}

// HasLostDonor reports whether the store says that it lacks a part of the upload's donors or recipes.
func (r *Result) HasLostDonor(ctx context.Context, store Store) bool {
	for _, m := range r.borrowed {
		isThere, err := store.Renew(ctx, m)
		if err != nil || !isThere {
			return err == nil
		}
	}
	return false
}

// listMissingChunks returns the first of each set of equal chunks, unless a donor has it.
func listMissingChunks(recipe *pb.Recipe) (missing []int) {
	isPlaced := map[int]bool{}
	isSeen := map[string]bool{}
	for _, d := range recipe.Donors {
		for _, p := range d.Places {
			isPlaced[int(p.Chunk)] = true
		}
	}
	for i, chunk := range recipe.Layer.Pieces {
		if !isPlaced[i] && !isSeen[string(chunk.Sha256)] {
			missing = append(missing, i)
		}
		isSeen[string(chunk.Sha256)] = true
	}
	return missing
}

// placeRepeatedChunks gives each chunk the place of the first that equals it.
func placeRepeatedChunks(recipe *pb.Recipe) {
	firsts := map[string]uint32{}
	repeats := map[uint32][]uint32{}
	for i, chunk := range recipe.Layer.Pieces {
		if first, ok := firsts[string(chunk.Sha256)]; ok {
			repeats[first] = append(repeats[first], uint32(i))
		} else {
			firsts[string(chunk.Sha256)] = uint32(i)
		}
	}
	for _, d := range recipe.Donors {
		for _, p := range d.Places {
			for _, chunk := range repeats[p.Chunk] {
				d.Places = append(d.Places, &pb.ChunkPlace{Chunk: chunk, Piece: p.Piece, Offset: p.Offset})
			}
		}
	}
}

// listDonors returns the digests of the first layer's donors.
func (s *stack) listDonors() (digests []string) {
	for _, m := range s.borrowed {
		if donor.IsDonor(m) {
			digests = append(digests, bundle.Digest(m))
		}
	}
	return digests
}

// savedHeader returns the part of the stack that is saved beside its files. A stack that may borrow has
// its own file, which no older release reads.
func (s *stack) savedHeader() any {
	if s.findChunks == nil {
		return &s.layers
	}
	return &struct{ Layers, Borrowed *[]*pb.Manifest }{&s.layers, &s.borrowed}
}
