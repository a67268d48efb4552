package jobfilestest

import (
	"bytes"
	"io"
	"os"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// Stack is the layers of a directory's uploads. Its zero value has none.
type Stack struct {
	ids   []string
	files []tree.File
}

// UploadLayer uploads what has changed in dir, apart from .git, as a new layer of the stack. Set
// JobSpec.upload to the first of the result's Files.
func (c *Cluster) UploadLayer(t testing.TB, s *Stack, dir string) *pb.UploadLayers {
	t.Helper()
	root, err := os.OpenRoot(dir)
	check(t, err)
	defer root.Close()
	files, err := tree.Scan(root, nil, func(name string, _ tree.Type) bool { return !tree.IsInGit(name) })
	check(t, err)
	listing := &pb.LayerListing{}
	isChanged := map[string]bool{}
	for old, f := range tree.Diff(s.files, files) {
		if f == nil {
			listing.Removed = append(listing.Removed, []byte(old.Name))
		} else {
			isChanged[f.Name] = true
		}
	}
	var last int64
	for _, f := range files {
		listing.Dated = append(listing.Dated, []byte(f.Name))
		listing.TimeSteps = append(listing.TimeSteps, f.Time-last)
		last = f.Time
	}
	s.ids = append(s.ids, c.storeLayer(t, root, isChanged, listing))
	s.files = files
	return &pb.UploadLayers{Files: slices.Clone(s.ids), Tree: layers.Digest(files)}
}

// WithEmptyGit returns the stack's layers, and a layer with an empty directory .git.
func (s *Stack) WithEmptyGit() *pb.UploadLayers {
	git := []tree.File{{Name: ".git", Type: tree.Directory}} // every layer has it, for its listing
	return &pb.UploadLayers{Files: slices.Clone(s.ids), Git: []string{s.ids[0]}, Tree: layers.Digest(s.files, git)}
}

// storeLayer stores some files, all directories and a listing.
func (c *Cluster) storeLayer(t testing.TB, root *os.Root, isChanged map[string]bool, listing *pb.LayerListing) string {
	t.Helper()
	encoded, err := proto.Marshal(listing)
	check(t, err)
	selection, err := bundle.All(root, bundle.Limits{})
	check(t, err)
	selection.Entries = slices.DeleteFunc(selection.Entries, func(e bundle.Entry) bool {
		return tree.IsInGit(e.Name) || (e.Type != bundle.Dir && !isChanged[e.Name])
	})
	selection.Entries = append(selection.Entries, bundle.Entry{Name: ".git", Type: bundle.Dir},
		bundle.Entry{Name: layers.ListingName, Type: bundle.File, Size: int64(len(encoded))})
	slices.SortFunc(selection.Entries, func(a, b bundle.Entry) int { return bundle.CompareNames(a.Name, b.Name) })
	file, err := os.CreateTemp(t.TempDir(), "")
	check(t, err)
	defer file.Close()
	open := func(e *bundle.Entry) (io.ReadCloser, error) {
		if e.Name != layers.ListingName {
			return nil, nil
		}
		return io.NopCloser(bytes.NewReader(encoded)), nil
	}
	packed, err := bundle.Pack(t.Context(), root, selection, file, bundle.PackOptions{NoTimes: true, Open: open})
	check(t, err)
	record, err := c.UploadBundle(t.Context(), &pb.BeginUploadRequest{Kind: pb.BundleKind_BUNDLE_SOURCE}, packed, nil)
	check(t, err)
	return record.Id
}
