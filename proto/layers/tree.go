package layers

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// maxListingBytes is enough for the names and times of more files than a pool allows by default.
const maxListingBytes = 256 << 20

// Tree is the directory that a job's layers make together.
type Tree struct {
	Files   []File // regular files have no digest yet
	Layers  []string
	Readers []*bundle.Reader // of the layers
	Digest  string           // what the digest of Files must be
}

// Open reads the indexes and listings of a job's layers, but none of their files. readers are in the order of spec.
func Open(ctx context.Context, spec *pb.UploadLayers, readers []*bundle.Reader, limits bundle.Limits) (*Tree, error) {
	t := &Tree{Layers: slices.Concat(spec.Files, spec.Git), Readers: readers, Digest: spec.Tree}
	if len(readers) != len(t.Layers) || len(readers) > 0xff {
		return nil, fmt.Errorf("the job names %d layers, and the cluster %d", len(t.Layers), len(readers))
	}
	entries, listings := make([][]bundle.Entry, len(readers)), make([]*pb.LayerListing, len(readers))
	reads, readCtx := errgroup.WithContext(ctx)
	reads.SetLimit(4)
	for i, reader := range readers {
		reads.Go(func() (err error) {
			if entries[i], err = reader.Entries(readCtx); err == nil {
				listings[i], err = readListing(readCtx, reader)
			}
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	most := len(slices.MaxFunc(entries, func(a, b []bundle.Entry) int { return len(a) - len(b) }))
	m := merger{files: make([]File, 0, most+most/8), at: make(map[string]int32, most)}
	for i := range readers {
		m.applyLayer(uint8(i), i >= len(spec.Files), entries[i], listings[i])
	}
	t.Files = slices.DeleteFunc(m.files, func(f File) bool { return f.Type == 0 })
	Sort(t.Files)
	return t, checkFiles(t.Files, limits)
}

func readListing(ctx context.Context, reader *bundle.Reader) (*pb.LayerListing, error) {
	listing := &pb.LayerListing{}
	err := reader.ReadFiles(ctx, func(name string) bool { return name == ListingName }, func(e *bundle.Entry, content io.Reader) error {
		if e.Size > maxListingBytes {
			return fmt.Errorf("the listing of a layer has %d bytes, at most %d are allowed", e.Size, maxListingBytes)
		}
		data := make([]byte, e.Size)
		if _, err := io.ReadFull(content, data); err != nil {
			return err
		}
		return proto.Unmarshal(data, listing)
	})
	if err == nil && len(listing.Dated) != len(listing.TimeSteps) {
		err = fmt.Errorf("a layer has %d times for %d files", len(listing.TimeSteps), len(listing.Dated))
	}
	return listing, err
}

type merger struct {
	files []File
	at    map[string]int32
}

// applyLayer lays a layer over the earlier ones. Those of git speak only for the names in a .git, and the others
// only for the rest.
func (m *merger) applyLayer(layer uint8, isGit bool, entries []bundle.Entry, listing *pb.LayerListing) {
	for _, name := range listing.Removed {
		if i, ok := m.at[string(name)]; ok && IsInGit(m.files[i].Name) == isGit {
			m.files[i].Type = 0
		}
	}
	for i := range entries {
		f := FileOf(&entries[i])
		if f.Layer = layer; IsInGit(f.Name) != isGit || f.Name == ListingName {
			continue
		}
		if at, ok := m.at[f.Name]; ok {
			f.Time = m.files[at].Time // a directory may be in the layer only because of what is in it
			m.files[at] = f
		} else {
			m.at[f.Name], m.files = int32(len(m.files)), append(m.files, f)
		}
	}
	var t int64
	for n, name := range listing.Dated {
		t += listing.TimeSteps[n]
		if i, ok := m.at[string(name)]; ok {
			m.files[i].Time = t
		}
	}
}

// checkFiles refuses a list in which something lies behind a link or a file.
func checkFiles(files []File, limits bundle.Limits) error {
	var bytes int64
	dirs := []string{"."}
	for i := range files {
		f := &files[i]
		for parent := path.Dir(f.Name); len(dirs) > 0 && dirs[len(dirs)-1] != parent; {
			dirs = dirs[:len(dirs)-1]
		}
		switch {
		case len(dirs) == 0:
			return fmt.Errorf("%q is not in a directory of the layers", f.Name)
		case f.Type == bundle.HardLink:
			return fmt.Errorf("%q is a hard link, which a layer cannot have", f.Name)
		case f.Type == bundle.Dir:
			dirs = append(dirs, f.Name)
		}
		bytes += f.Size
		if err := limits.Check(int64(i+1), bytes); err != nil {
			return err
		}
	}
	return nil
}
