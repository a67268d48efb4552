package gitexport_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/cli/internal/worktree/upload/uploadtest"
	"github.com/weirbuild/weir/internal/testenv"
)

func exportRepository(t *testing.T, store *uploadtest.MemoryStore, dir string) string {
	t.Helper()
	r, err := upload.Send(t.Context(), store, upload.Options{Dir: dir, WithGit: true})
	testenv.Must(t, err)
	return store.UnpackTree(t, r.Layers)
}

func TestExportHasOriginWithoutLogin(t *testing.T) {
	store, dir := uploadtest.NewStore(t), newRepository(t)
	exportRepository(t, store, dir) // a later export must notice the new addresses
	askGit(dir, "", "remote", "add", "origin", "https://ada:secret@example.invalid/a")
	askGit(dir, "", "config", "--add", "remote.origin.url", "git@example.invalid:b")
	askGit(dir, "", "config", "remote.origin.pushurl", "https://secret@example.invalid/c")
	askGit(dir, "", "config", "url.https://example.invalid/secret/.insteadOf", "git@example.invalid:")
	askGit(dir, "", "remote", "add", "fork", "https://example.invalid/secret")
	export := exportRepository(t, store, dir)
	if got, want := askGit(export, "", "remote", "get-url", "--all", "origin"), "https://example.invalid/a\ngit@example.invalid:b\n"; got != want {
		t.Errorf("origin is %q, want %q", got, want)
	}
	if config := askGit(export, "", "config", "--local", "--includes", "--list"); strings.Contains(config, "secret") {
		t.Errorf("the configuration is %q", config)
	}

	askGit(dir, "", "clone", "--quiet", ".", "nested")
	askGit(filepath.Join(dir, "nested"), "", "remote", "set-url", "origin", "https://secret@example.invalid/nested")
	export = exportRepository(t, store, dir)
	if got := askGit(filepath.Join(export, "nested"), "", "remote", "get-url", "origin"); got != "https://example.invalid/nested\n" {
		t.Errorf("the origin of a nested repository is %q", got)
	}
}

func TestExportKeepsJobsOwnSSH(t *testing.T) {
	store, dir, settings := uploadtest.NewStore(t), newRepository(t), t.TempDir()
	askGit(dir, "", "remote", "add", "origin", "git@example.invalid:a")
	export, record := exportRepository(t, store, dir), filepath.Join(settings, "the arguments")
	own := filepath.Join(settings, "config")
	askGit(dir, "", "config", "--file", own, "core.sshCommand", `echo "a  b" >'`+record+`'`)
	for _, scope := range []string{"GIT_CONFIG_GLOBAL", "GIT_CONFIG_SYSTEM"} {
		t.Run(scope, func(t *testing.T) {
			t.Setenv("GIT_CONFIG_NOSYSTEM", "0")
			t.Setenv(scope, own)
			testenv.Must(t, os.RemoveAll(record))
			askGit(export, "", "fetch")
			if got, _ := os.ReadFile(record); !strings.HasPrefix(string(got), "a  b ") || !strings.Contains(string(got), "git-upload-pack") {
				t.Errorf("the job's own command has got %q", got)
			}
		})
	}
}

func TestExportNeitherPushesNorFetchesFromDirectory(t *testing.T) {
	store, origin, dir := uploadtest.NewStore(t), newRepository(t), t.TempDir()
	askGit(dir, "", "clone", "--quiet", origin, ".")
	export, before := exportRepository(t, store, dir), askGit(origin, "", "for-each-ref")
	if got := askGit(export, "", "config", "remote.origin.url"); got != origin+"\n" {
		t.Errorf("origin is %q, want %q", got, origin)
	}
	for _, command := range []string{"fetch", "push --mirror origin"} {
		if askGit(export, "", strings.Fields(command)...) != "failed" {
			t.Errorf("git %s has succeeded", command)
		}
	}
	if after := askGit(origin, "", "for-each-ref"); after != before {
		t.Errorf("origin has the refs %q, and had %q", after, before)
	}
}
