//go:build unix

package writeback

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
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

func runScript(t *testing.T, dir, script string) {
	t.Helper()
	sh := exec.Command("sh", "-ec", script)
	sh.Dir = dir
	if out, err := sh.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// writeBackScript writes back the files that script creates, and deletes the space-separated names
// in removed.
func writeBackScript(t *testing.T, r *upload.Result, script, removed string) *Applied {
	t.Helper()
	dir, list := t.TempDir(), &pb.WorkspaceChanges{}
	for name := range strings.FieldsSeq(removed) {
		list.Removed = append(list.Removed, []byte(name))
	}
	text, err := proto.Marshal(list)
	testenv.Must(t, err)
	uploadtest.WriteFiles(t, dir, string(text), layers.ChangeList)
	testenv.Must(t, os.MkdirAll(filepath.Join(dir, layers.ChangedFiles), 0o755))
	runScript(t, filepath.Join(dir, layers.ChangedFiles), script)
	packed := packArtifacts(t, dir)
	artifacts, err := bundle.NewReader(packed.Manifest, packed.ReadPiece)
	testenv.Must(t, err)
	applied, err := NewBaseline(r).WriteBack(t.Context(), 1, artifacts, NewestTime{Time: time.Now()})
	testenv.Must(t, err)
	return applied
}

func TestWriteBackHoldsFilesThatGitStopsIgnoring(t *testing.T) {
	for name, c := range uploadtest.SelectCases(t, map[string]struct{ before, written, removed, held string }{
		"edited rules":          {before: "echo key >.gitignore", written: "echo other >.gitignore"},
		"removed rules":         {before: "echo key >a/.gitignore", removed: "a/.gitignore"},
		"an exception":          {before: "echo key >.gitignore", written: "mkdir a; echo '!key' >a/.gitignore"},
		"a link for the rules":  {before: "echo key >.gitignore", written: "ln -s new .gitignore", removed: ".gitignore"},
		"an ignored directory":  {before: "echo a >.gitignore", written: "mkdir a; touch .gitignore a/output"},
		"core.excludesFile":     {before: "echo key >rules; git config core.excludesFile rules", written: "touch rules"},
		"in a submodule":        {before: "git init -q a; echo key >a/.gitignore", removed: "a/.gitignore"},
		"an ignored repository": {before: "git init -q a; git -C a add key; echo a >.gitignore", removed: ".gitignore", held: "a"},
	}, "edited rules") {
		t.Run(name, func(t *testing.T) {
			store, dir := uploadtest.NewStore(t), t.TempDir()
			send := func(dir string, include ...string) *upload.Result {
				r, err := upload.Send(t.Context(), store, upload.Options{Dir: dir, AsCommitted: true, EmptyDirs: true, Include: include})
				testenv.Must(t, err)
				return r
			}
			runScript(t, dir, "git init -q; mkdir a; echo secret >a/key; "+c.before)
			applied := writeBackScript(t, send(dir), "touch new; "+c.written, c.removed)
			if c.held == "" {
				c.held = "a/key"
			}
			if !slices.Equal(applied.Unignored, []string{c.held}) {
				t.Errorf("the write-back has held %q, want %s", applied.Unignored, c.held)
			}
			if again := writeBackScript(t, send(dir), "echo later >new", ""); len(again.Unignored) > 0 {
				t.Errorf("the next one has held %q", again.Unignored)
			}
			r := send(dir)
			if r.FindSent("a/key") != nil || len(r.LeftOut) != 1 ||
				slices.ContainsFunc(applied.Made, func(name string) bool { return r.FindSent(name) == nil }) {
				t.Errorf("the upload has %v, and has skipped %v", r.Files(), r.LeftOut)
			}
			if r := send(dir, "a/key"); r.FindSent("a/key") == nil {
				t.Error("--include does not send it")
			}
			if c.held == "a" {
				return
			}
			if send(dir+"/a").FindSent("key") != nil {
				t.Error("an upload of its directory has it")
			}
			runScript(t, dir+"/a", "git add key")
			if r := send(dir); r.FindSent("a/key") == nil || len(r.LeftOut) > 0 {
				t.Errorf("after git add, the upload has %v, and has skipped %v", r.Files(), r.LeftOut)
			}
		})
	}
}
