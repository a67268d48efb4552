//go:build linux

package writeback

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// writeBackSlowly writes back a new main.c, as if its download had begun a minute ago. It calls act
// during the download.
func writeBackSlowly(t *testing.T, r *Baseline, act func()) *Applied {
	t.Helper()
	sent := t.TempDir()
	uploadtest.WriteFiles(t, filepath.Join(sent, layers.ChangedFiles), "theirs", "main.c")
	uploadtest.WriteFiles(t, sent, "", layers.ChangeList)
	packed := packArtifacts(t, sent)
	artifacts, err := bundle.NewReader(packed.Manifest, packed.ReadPiece)
	testenv.Must(t, err)
	newest := r.ChooseNewestTime(t.Context())
	newest.Time = newest.Add(-time.Minute)
	act()
	applied, err := r.WriteBack(t.Context(), 1, artifacts, newest)
	testenv.Must(t, err)
	return applied
}

func readModTime(t *testing.T, name string) time.Time {
	t.Helper()
	info, err := os.Stat(name)
	testenv.Must(t, err)
	return info.ModTime()
}

func TestWriteBackIsNewerThanABuildDuringItsDownload(t *testing.T) {
	r := enterUploadedTree(t)
	outputs := t.TempDir()
	applied := writeBackSlowly(t, r, func() { uploadtest.WriteFiles(t, outputs, "built", "main.o") })
	written := readModTime(t, "main.c")
	if written.Before(readModTime(t, filepath.Join(outputs, "main.o"))) || len(applied.ListBackdated()) > 0 {
		t.Errorf("main.c has the time %v, and the backdated files are %q", written, applied.ListBackdated())
	}
}

func TestWriteBackIsOlderThanAnEditDuringItsDownload(t *testing.T) {
	r := enterUploadedTree(t)
	applied := writeBackSlowly(t, r, func() { uploadtest.WriteFiles(t, ".", "edited", "main.y") })
	written := readModTime(t, "main.c")
	if !written.Before(readModTime(t, "main.y")) || !slices.Equal(applied.ListBackdated(), []string{"main.c"}) {
		t.Errorf("main.c has the time %v, and the backdated files are %q", written, applied.ListBackdated())
	}
}
