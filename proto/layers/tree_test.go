package layers

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

func TestLaterLayerOverridesOnlyItsSideOfGit(t *testing.T) {
	m := merger{added: map[string]int{}}
	apply := func(layer uint8, isGit bool, removed string, written ...string) {
		listing, err := proto.Marshal(&pb.LayerListing{Removed: [][]byte{[]byte(removed)}})
		testenv.Must(t, err)
		var entries []bundle.Entry
		for _, name := range written {
			entries = append(entries, bundle.Entry{Name: name, Type: bundle.File})
		}
		testenv.Must(t, m.applyLayer(layer, isGit, entries, listing))
	}
	apply(0, false, "", "a", "b", "c")
	apply(1, false, "b", ".git/config", "c", "d")
	apply(2, true, "a", ".git/HEAD", ListingName, "d")
	got := ""
	for _, f := range m.files {
		if f.Type == tree.Regular {
			got += fmt.Sprint(f.Name, f.Layer, " ")
		}
	}
	if want := "a0 c1 d1 .git/HEAD2 "; got != want {
		t.Errorf("the files and their layers are %q, want %q", got, want)
	}
}

func TestInvalidTreesAreRefused(t *testing.T) {
	limits := bundle.Limits{Files: 2, Bytes: 10}
	dir, file := tree.File{Name: "d", Type: tree.Directory}, tree.File{Name: "d/a", Type: tree.Regular}
	testenv.Must(t, checkFiles([]tree.File{dir, file}, limits))
	for name, files := range map[string][]tree.File{
		"no parent":      {file},
		"link as parent": {{Name: "d", Type: tree.Type(bundle.Symlink)}, file},
		"hard link":      {{Name: "a", Type: tree.Type(bundle.HardLink)}},
		"too large":      {{Name: "a", Type: tree.Regular, Size: 11}},
		"too many":       {dir, file, {Name: "e", Type: tree.Regular}},
	} {
		if checkFiles(files, limits) == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestDigestIgnoresOnlyTimesAndLayers(t *testing.T) {
	var digests []string
	for _, f := range []tree.File{
		{Name: "a", Type: tree.Regular},
		{Name: "b", Type: tree.Regular},
		{Name: "a", Type: tree.Directory},
		{Name: "a", Type: tree.Regular, IsExecutable: true},
		{Name: "a", Type: tree.Regular, Digest: [32]byte{1}},
	} {
		digest := Digest([]tree.File{f})
		if slices.Contains(digests, digest) {
			t.Errorf("%+v has the digest of another file", f)
		}
		digests = append(digests, digest)
		f.Time++
		f.Layer++
		if Digest([]tree.File{f}) != digest {
			t.Errorf("the digest of %+v depends on its time or layer", f)
		}
	}
}
