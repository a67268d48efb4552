//go:build linux

package clustersim

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/donor"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// Each file's content follows from its name, so whoever gets a file can check it.

const (
	sourceFiles    = 6
	chunkBytes     = 2 << 10
	smallFileBytes = chunkBytes - 512 // with its tar header, a file fills one chunk
	// largeFileBytes is too much to travel with the call that begins an upload.
	largeFileBytes = 260 << 10
	largeSuffix    = ".large"
)

func contentOf(name string) []byte {
	size := smallFileBytes
	if strings.HasSuffix(name, largeSuffix) {
		size = largeFileBytes
	}
	content := make([]byte, size)
	_, err := rand.NewChaCha8(sha256.Sum256([]byte(name))).Read(content)
	must(err)
	return content
}

// source is a directory that a client uploads.
type source struct {
	names   []string // sorted
	borrows bool
}

// commitChange replaces one file of the project, and returns its new state.
func (l *clusterLevel) commitChange(d *dice) *source {
	l.versions[int(d.fraction()*sourceFiles)]++
	s := &source{borrows: d.chance(0.6)}
	for i, version := range l.versions {
		s.names = append(s.names, fmt.Sprintf("source-%d-v%d", i, version))
	}
	if l.w.storageLimit == 0 && d.chance(0.15) {
		s.names[0] += largeSuffix
	}
	return s
}

// uploader stores one source.
type uploader struct {
	level   *clusterLevel
	scratch []*os.File
}

// uploadSource stores a source, and names it in spec.
func (l *clusterLevel) uploadSource(ctx context.Context, s *source, spec *pb.JobSpec) error {
	u := &uploader{level: l}
	defer u.close()
	var selection bundle.Selection
	var files []tree.File
	for _, name := range s.names {
		content := contentOf(name)
		selection.AddFile(name, content)
		files = append(files, tree.File{Name: name, Type: tree.Regular, Digest: sha256.Sum256(content)})
	}
	options := bundle.PackOptions{NoTimes: true}
	if s.borrows {
		options.Split = splitEvenly
	}
	packed, err := bundle.Pack(ctx, nil, &selection, u.createScratch(), options)
	must(err)
	spec.Upload = bundle.Digest(packed.Manifest)
	l.w.count("uploads")
	if !s.borrows {
		if spec.Workspace != nil {
			spec.Layers = &pb.UploadLayers{Tree: layers.Digest(files), Files: []string{spec.Upload}}
		}
		return u.storeBundle(ctx, packed)
	}
	spec.Layers = &pb.UploadLayers{Tree: layers.Digest(files)}
	return u.storeAsRecipe(ctx, packed, spec.Layers)
}

func splitEvenly(int64) bundle.SplitFunc {
	left := chunkBytes
	return func(data []byte) int {
		if len(data) < left {
			left -= len(data)
			return -1
		}
		end := left
		left = chunkBytes
		return end
	}
}

func (u *uploader) createScratch() *os.File {
	file, err := osfile.CreateNameless(u.level.w.dir, "upload-")
	must(err)
	u.scratch = append(u.scratch, file)
	return file
}

func (u *uploader) close() {
	for _, file := range u.scratch {
		must(file.Close())
	}
}

func describeSource(m *pb.Manifest) *pb.BeginUploadRequest {
	return &pb.BeginUploadRequest{Kind: pb.BundleKind_BUNDLE_SOURCE, Pool: poolName, Manifest: m}
}

func (u *uploader) storeBundle(ctx context.Context, packed *bundle.Packed) error {
	w := u.level.w
	begun := time.Now()
	record, err := u.level.submitter.UploadBundle(ctx, describeSource(packed.Manifest), packed, nil)
	if err == nil {
		w.after(0, func() { u.level.checkCopies(record, begun) })
	}
	return err
}

// storeAsRecipe makes the calls of weir run --ci: it sends only the chunks that no earlier upload has.
func (u *uploader) storeAsRecipe(ctx context.Context, layer *bundle.Packed, into *pb.UploadLayers) error {
	donors, err := u.findDonors(ctx, layer.Manifest.Pieces)
	if err != nil {
		return err
	}
	if len(donors) > 0 {
		u.level.w.count("borrowing-uploads")
	}
	if missing := listMissingChunks(layer.Manifest, donors); len(missing) > 0 {
		file := u.createScratch()
		own, err := donor.Pack(ctx, layer, missing, file)
		must(err)
		if err := u.storeBundle(ctx, bundle.NewPacked(own.Manifest, file)); err != nil {
			return err
		}
		donors = append(donors, own)
	}
	recipe, err := donor.PackRecipe(ctx, &pb.Recipe{Layer: layer.Manifest, Donors: donors}, u.createScratch())
	must(err)
	into.Files = []string{bundle.Digest(recipe.Manifest)}
	for _, d := range donors {
		into.Donors = append(into.Donors, bundle.Digest(d.Manifest))
	}
	return u.storeBundle(ctx, recipe)
}

// findDonors returns and renews earlier uploads that have some of the chunks.
func (u *uploader) findDonors(ctx context.Context, chunks []*pb.Piece) (donors []*pb.Donor, err error) {
	files := u.level.submitter.Files()
	request := &pb.FindChunksRequest{Pool: poolName}
	for _, chunk := range chunks {
		request.Digests = append(request.Digests, chunk.Sha256)
	}
	found, err := files.FindChunks(ctx, request)
	if err != nil {
		return nil, err
	}
	for _, d := range found.Donors {
		renewed, err := files.BeginUpload(ctx, describeSource(d.Manifest))
		if err != nil && client.Reason(err) != reason.Full {
			return nil, err
		}
		if renewed.GetBundle().GetCommitted() && len(renewed.Missing) == 0 {
			donors = append(donors, d)
		}
	}
	return donors, nil
}

func listMissingChunks(layer *pb.Manifest, donors []*pb.Donor) (missing []int) {
	isPlaced := map[int]bool{}
	for _, d := range donors {
		for _, place := range d.Places {
			isPlaced[int(place.Chunk)] = true
		}
	}
	for i := range layer.Pieces {
		if !isPlaced[i] {
			missing = append(missing, i)
		}
	}
	return missing
}
