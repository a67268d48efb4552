//go:build unix

package treesync

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/writeback"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// forgetfulStore drops what is uploaded, since no job runs here.
type forgetfulStore struct{}

func (forgetfulStore) Put(context.Context, *bundle.Packed, func(sent, total int64)) error { return nil }
func (forgetfulStore) Renew(context.Context, *pb.Manifest) (bool, error)                  { return true, nil }

func writeFile(t *testing.T, name, text string) {
	testenv.Must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	testenv.Must(t, os.WriteFile(name, []byte(text), 0o644))
}

// packArtifact returns artifacts with one file. Its time depends only on its content.
func packArtifact(t *testing.T, name, text string, isListed bool) *bundle.Reader {
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, name), text)
	modified := time.Unix(1e9+int64(text[0]), 0)
	testenv.Must(t, os.Chtimes(filepath.Join(dir, name), modified, modified))
	if isListed {
		writeFile(t, filepath.Join(dir, layers.EarlierList), name+"\x00")
	}
	root, err := os.OpenRoot(dir)
	testenv.Must(t, err)
	defer root.Close()
	selection, err := bundle.All(root, bundle.Limits{})
	testenv.Must(t, err)
	scratch, err := os.Create(filepath.Join(t.TempDir(), "packed"))
	testenv.Must(t, err)
	t.Cleanup(func() { scratch.Close() })
	packed, err := bundle.Pack(t.Context(), root, selection, scratch, bundle.PackOptions{})
	testenv.Must(t, err)
	reader, err := bundle.NewReader(packed.Manifest, packed.ReadPiece)
	testenv.Must(t, err)
	return reader
}

// downloadInto is a command that uploads top, and then downloads artifacts. workspace is "" for weir run.
func downloadInto(t *testing.T, treeRoot, workspace string, artifacts *bundle.Reader) (kept []string) {
	result, err := upload.Send(t.Context(), forgetfulStore{}, upload.Options{Dir: treeRoot})
	testenv.Must(t, err)
	root, err := os.OpenRoot(treeRoot)
	testenv.Must(t, err)
	defer root.Close()
	sent := writeback.NewBaseline(result)
	options := sent.GuardDownload(treeRoot, workspace != "")
	options.Only = func(name string) bool { return !strings.HasPrefix(name, layers.ChangesDir) }
	to := Destination{Dir: treeRoot, sent: sent, workspace: workspace}
	got, kept, err := to.unpackProtectingTree(t.Context(), &cmdenv.Env{Stderr: io.Discard}, artifacts, root, options)
	testenv.Must(t, err)
	if len(got.Skipped) > 0 {
		t.Errorf("the download warns of %v", got.Skipped)
	}
	return kept
}

func TestEarlierArtifactReplacesOnlyWhatCameFromItsWorkspace(t *testing.T) {
	treeRoot := enterSubdirectory(t).Root
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	writeFile(t, treeRoot+"/.gitignore", "out\n")
	const earlier, written = true, false
	for _, step := range []struct {
		what, local     string // local is what the user writes first
		workspace, name string
		artifact        string
		isListed        bool
		want            string
	}{
		{"a missing file arrives", "", "w", "out", "1", earlier, "1"},
		{"a downloaded file is replaced", "", "w", "out", "2", earlier, "2"},
		{"but not from another workspace", "", "other", "out", "3", earlier, "2"},
		{"the user's file stays", "mine", "w", "out", "2", earlier, "mine"},
		{"also if it is in the way of a directory", "", "w", "out/app", "4", earlier, "mine"},
		{"what the command has written replaces it", "", "w", "out", "5", written, "5"},
		{"also if it equals the last download", "mine", "w", "out", "5", written, "5"},
		{"so does weir run", "", "", "out", "6", written, "6"},
		{"and its file stays", "", "w", "out", "5", earlier, "6"},
	} {
		if step.local != "" {
			writeFile(t, treeRoot+"/out", step.local)
		}
		kept := downloadInto(t, treeRoot, step.workspace, packArtifact(t, step.name, step.artifact, step.isListed))
		got, err := os.ReadFile(treeRoot + "/out")
		if !bytes.Equal(got, []byte(step.want)) || (len(kept) == 0) != (step.want == step.artifact) {
			t.Fatalf("%s: the file has %q (%v), and %q is named as kept", step.what, got, err, kept)
		}
	}
}
