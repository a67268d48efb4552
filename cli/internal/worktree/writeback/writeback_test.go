//go:build unix

package writeback

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

func packArtifacts(t *testing.T, dir string) *bundle.Packed {
	t.Helper()
	root, err := os.OpenRoot(dir)
	testenv.Must(t, err)
	defer root.Close()
	all, err := bundle.All(root, bundle.Limits{})
	testenv.Must(t, err)
	scratch, err := os.Create(filepath.Join(t.TempDir(), "scratch"))
	testenv.Must(t, err)
	t.Cleanup(func() { scratch.Close() })
	packed, err := bundle.Pack(t.Context(), root, all, scratch, bundle.PackOptions{})
	testenv.Must(t, err)
	return packed
}

func TestWriteBackStaysInTheTreeWhateverTheWorkerSends(t *testing.T) {
	store, around, sent := uploadtest.NewStore(t), t.TempDir(), t.TempDir()
	tree, files := filepath.Join(around, "tree"), filepath.Join(sent, layers.ChangedFiles)
	uploadtest.WriteFiles(t, around, "mine", "outside/file", "tree/real/file", "tree/.env")
	uploadtest.WriteFiles(t, tree, ".env\nignored\n", ".gitignore")
	runScript(t, tree, "git init --quiet")
	testenv.Must(t, errors.Join(os.Symlink("../outside", tree+"/out"), os.Symlink("real", tree+"/in"), os.Symlink(".git", tree+"/git")))
	r, err := upload.Send(t.Context(), store, upload.Options{Dir: tree, AsCommitted: true})
	testenv.Must(t, err)

	uploadtest.WriteFiles(t, files, "theirs", ".git/hooks/pre-commit", ".GIT/config", "real/.git/config",
		"git/config", "out/file", "out/new", "in/file", ".env", "ignored/file")
	list, err := proto.Marshal(&pb.WorkspaceChanges{
		Removed: [][]byte{[]byte("../outside/file"), []byte(".git/HEAD"), []byte("out/file"),
			[]byte("in/file"), []byte(".env"), []byte("/"), nil},
	})
	uploadtest.WriteFiles(t, sent, string(list), layers.ChangeList)
	testenv.Must(t, errors.Join(err, os.Symlink("../outside", files+"/escape"), os.Symlink(".git/hooks", files+"/hooks"), os.Symlink("/etc", files+"/absolute"),
		os.Symlink("out/../outside", files+"/climbs")))
	packed := packArtifacts(t, sent)
	artifacts, err := bundle.NewReader(packed.Manifest, packed.ReadPiece)
	testenv.Must(t, err)

	before := uploadtest.ReadTree(t, around)
	applied, err := NewBaseline(r).WriteBack(t.Context(), 1, artifacts, NewestTime{Time: time.Now()})
	testenv.Must(t, err)
	if after := uploadtest.ReadTree(t, around); !maps.Equal(before, after) || len(applied.Skipped) != 13 {
		t.Errorf("got %+v\nbefore: %q\nafter: %q", applied, before, after)
	}
}
