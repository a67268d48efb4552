package layers

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/internal/tree"
)

func TestListNoticesAnyDamage(t *testing.T) {
	path, header := filepath.Join(t.TempDir(), "list"), ""
	files := []tree.File{
		{
			Name:         "a\n\xff",
			Type:         tree.Regular,
			IsExecutable: true,
			Layer:        1,
			Flags:        2,
			TimeLayer:    3,
			GitID:        tree.GitID{4, 10: 5},
			Size:         6,
			Time:         -7,
			Stamp:        8,
			Digest:       [32]byte{9, 31: 10},
		},
		{Name: "b"},
	}
	testenv.Must(t, WriteList(path, "header", files))
	var got []tree.File
	if err := WalkList(path, &header, func(f *tree.File, _ int) { got = append(got, *f) }); err != nil || header != "header" || !slices.Equal(got, files) {
		t.Fatalf("got %q, %+v and %v", header, got, err)
	}
	whole, err := os.ReadFile(path)
	testenv.Must(t, err)
	for i := range whole {
		flipped := slices.Clone(whole)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{whole[:i], flipped} {
			testenv.Must(t, os.WriteFile(path, damaged, 0o600))
			if WalkList(path, &header, nil) == nil {
				t.Errorf("%q passes for %q", damaged, whole)
			}
		}
	}
}
