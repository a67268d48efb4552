//go:build linux && !quick

package copystore

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

func TestMeasureCountsLinkedFilesOnceAndClonesWithoutBytes(t *testing.T) {
	testenv.NeedRoot(t)
	s, err := Open(t.TempDir())
	testenv.Must(t, err)
	defer s.Close()
	const fileBytes, dirBytes = 1 << 20, 4096
	fill := func(d container.Draft, err error) {
		testenv.Must(t, err)
		file := filepath.Join(d.Dir(), "file")
		testenv.Must(t, errors.Join(os.WriteFile(file, make([]byte, fileBytes), 0o644),
			os.Link(file, file+".hard"), os.Symlink("file", file+".soft"), d.Commit()))
	}
	fill(s.Create("base", ""))
	fill(s.Cache("scope", "cache", spec.User{}))
	for clonesFiles, want := range map[bool]diskspace.Amount{
		false: {Bytes: dirBytes + fileBytes, Inodes: 3},
		true:  {Bytes: dirBytes, Inodes: 3},
	} {
		s.clonesFiles = clonesFiles
		if base, cache := s.MeasureCreate("base"), s.MeasureCache("scope", "cache"); base != want || cache != want {
			t.Errorf("with clones %v, the base takes %+v and the cache %+v, want %+v", clonesFiles, base, cache, want)
		}
	}
	if got := s.MeasureCreate("").Plus(s.MeasureCache("scope", "new")); got != (diskspace.Amount{}) {
		t.Errorf("empty drafts take %+v", got)
	}
}
