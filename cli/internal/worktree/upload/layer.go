package upload

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

type layerForm struct {
	hasListing bool // the layer also lists the pending modification times and removals
	borrows    bool
}

// sendLayer uploads a new layer with the files that have not been sent yet.
func (s *stack) sendLayer(ctx context.Context, entries []bundle.Entry, form layerForm) error {
	const smallLayerBytes = 1 << 20
	selection := s.selectPending(entries)
	if selection.Bytes+selection.Files()*EntryCost > smallLayerBytes {
		if err := s.checkLimits(); err != nil {
			return err
		}
	}
	var listing []byte
	if form.hasListing {
		var err error
		if listing, err = (proto.MarshalOptions{Deterministic: true}).Marshal(s.listPending()); err != nil {
			return err
		}
		selection.Entries = append(selection.Entries, bundle.Entry{Name: ".git", Type: bundle.Dir}, bundle.Entry{
			Name: layers.ListingName,
			Type: bundle.File,
			Size: int64(len(listing)),
		})
		slices.SortStableFunc(selection.Entries, func(a, b bundle.Entry) int { return bundle.CompareNames(a.Name, b.Name) })
		selection.Entries = slices.CompactFunc(selection.Entries, func(a, b bundle.Entry) bool { return a.Name == b.Name })
	}
	scratch, err := osfile.CreateNameless(filepath.Dir(s.file), "layer-")
	if err != nil {
		return fmt.Errorf("make a scratch file: %w", err)
	}
	defer scratch.Close()
	options := bundle.PackOptions{
		NoTimes: true,
		Open: func(e *bundle.Entry) (io.ReadCloser, error) {
			if e.Name == layers.ListingName {
				return io.NopCloser(bytes.NewReader(listing)), nil
			}
			return s.openConverted(e)
		},
		Grown: s.noteGrowth,
		// Record the digest of what was packed, even if the file has changed since.
		Digested: func(name string, sum [sha256.Size]byte) {
			if f := tree.Find(s.files, name); f != nil {
				f.Digest = sum
			}
		},
	}
	if s.packing != nil && selection.Bytes > 0 {
		options.Progress = func(bytes int64) { s.packing(min(bytes, selection.Bytes), selection.Bytes) }
	}
	if form.borrows {
		options.Split = s.newSplitFunc
	}
	packed, err := bundle.Pack(ctx, s.root, selection, scratch, options)
	if err != nil {
		return err
	}
	stored := packed.Manifest
	if form.borrows {
		stored, err = s.putBorrowing(ctx, packed)
	} else {
		err = s.store.Put(ctx, packed, s.sending)
	}
	if err != nil {
		return err
	}
	s.addLayer(stored, form)
	return nil
}

// addLayer notes that the pending files have been sent.
func (s *stack) addLayer(stored *pb.Manifest, form layerForm) {
	for i := range s.files {
		f := &s.files[i]
		switch f.Layer {
		case Pending:
			f.Layer = uint8(len(s.layers))
		case postponed:
			f.Layer = Pending
		}
		if f.TimeLayer == Pending && form.hasListing {
			f.TimeLayer = uint8(len(s.layers))
		}
	}
	s.layers = append(s.layers, stored)
}

// openConverted returns the content of a file with its line endings converted. It returns nil for a
// file that is sent unchanged.
func (s *stack) openConverted(e *bundle.Entry) (io.ReadCloser, error) {
	if tree.Find(s.files, e.Name).Flags&IsConverted == 0 {
		return nil, nil
	}
	text, err := readConverted(s.root, e.Name)
	size := int64(len(text))
	switch {
	case err != nil:
		return nil, err
	case size < e.Size:
		return nil, bundle.ErrChanged
	case size > e.Size:
		e.Size = size
		s.noteGrowth(e.Name, size)
	}
	return io.NopCloser(bytes.NewReader(text)), nil
}

func (s *stack) noteGrowth(name string, size int64) {
	tree.Find(s.files, name).Size = size
	if !slices.Contains(s.grown, name) {
		s.grown = append(s.grown, name)
	}
}

// selectPending returns the entries of the pending files, and of the directories above them.
func (s *stack) selectPending(entries []bundle.Entry) *bundle.Selection {
	selection := &bundle.Selection{}
	// parent is the directory of the last selected entry.
	parent := ""
	files := s.files
	for _, e := range slices.Backward(entries) {
		for len(files) > 0 && bundle.CompareNames(files[len(files)-1].Name, e.Name) > 0 {
			files = files[:len(files)-1]
		}
		last := len(files) - 1
		isPendingFile := last >= 0 && files[last].Name == e.Name && files[last].Layer == Pending
		if !isPendingFile && e.Name != parent {
			continue
		}
		if isPendingFile {
			e.Size = files[last].Size
			e.Mode &^= 0o111
			if files[last].IsExecutable {
				e.Mode |= 0o111
			}
		}
		if e.Type == bundle.Symlink {
			e.Mode = os.ModePerm
		}
		selection.Entries = append(selection.Entries, e)
		selection.Bytes += e.Size
		parent = path.Dir(e.Name)
	}
	slices.Reverse(selection.Entries)
	return selection
}

// listPending returns a new layer's listing: the pending removals and modification times. Each time is stored
// as the difference from the one before.
func (s *stack) listPending() *pb.LayerListing {
	listing := &pb.LayerListing{}
	last := int64(0)
	for i := range s.files {
		f := &s.files[i]
		switch {
		case f.TimeLayer != Pending:
		case f.Type == tree.Absent:
			listing.Removed = append(listing.Removed, []byte(f.Name))
		case !s.isGit:
			listing.Dated = append(listing.Dated, []byte(f.Name))
			listing.TimeSteps = append(listing.TimeSteps, f.Time-last)
			last = f.Time
		}
	}
	return listing
}

// digestWhole returns the digest that the directory would have if it were uploaded as a single
// bundle. It sends nothing.
func (s *stack) digestWhole(ctx context.Context, selection *bundle.Selection) (string, error) {
	root, err := os.OpenRoot(s.dir)
	if err != nil {
		return "", err
	}
	defer root.Close()
	scratch, err := osfile.CreateNameless(filepath.Dir(s.file), "layer-")
	if err != nil {
		return "", fmt.Errorf("make a scratch file: %w", err)
	}
	defer scratch.Close()
	isSame := true
	options := bundle.PackOptions{
		NoTimes: true,
		// If a file has grown since it was sent, read only the part that was sent.
		Open: func(e *bundle.Entry) (io.ReadCloser, error) {
			sent := tree.Find(s.files, e.Name)
			e.Size = sent.Size
			return openFile(root, sent)
		},
		Digested: func(name string, sum [sha256.Size]byte) {
			isSame = isSame && tree.Find(s.files, name).Digest == sum
		},
	}
	packed, err := bundle.Pack(ctx, root, selection, scratch, options)
	if err != nil {
		return "", err
	}
	// A file has changed, so the digest would not describe the files that the job gets.
	if !isSame {
		return "", bundle.ErrChanged
	}
	return bundle.Digest(packed.Manifest), nil
}
