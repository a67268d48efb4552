//go:build linux

package sandbox_test

import (
	"io"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/git"
	"github.com/weirbuild/weir/workerd/supervise"
)

// serveProject serves a repository with the given files from a git server, and returns it as a
// job's git context.
func serveProject(t *testing.T, files map[string]string) *pb.GitContext {
	t.Helper()
	root := t.TempDir()
	git := func(args ...string) string {
		cmd := exec.Command("git", args...)
		cmd.Dir = root
		cmd.Env = append(os.Environ(), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@b",
			"GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@b")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("git %q: %v\n%s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	git("init", "--quiet", ".")
	for name, content := range files {
		testenv.Must(t, os.WriteFile(filepath.Join(root, name), []byte(content), 0o644))
		if strings.HasPrefix(content, "#!") {
			testenv.Must(t, os.Chmod(filepath.Join(root, name), 0o755))
		}
	}
	git("add", "--all")
	git("commit", "--quiet", "--allow-empty", "--message", "one")
	git("tag", "v1")
	server := httptest.NewServer(&cgi.Handler{Path: filepath.Join(git("--exec-path"), "git-http-backend"),
		Env: []string{"GIT_PROJECT_ROOT=" + root, "GIT_HTTP_EXPORT_ALL=1"}, Stderr: io.Discard})
	t.Cleanup(server.Close)
	return &pb.GitContext{Url: server.URL + "/.git", Commits: []string{git("rev-parse", "HEAD")}}
}

// A job leaves its repository in the clone cache and reports it. The executor notices when the clone is
// pruned.
func TestCloneIsReportedAsCache(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	b := newFixture(t, container.Limits{})
	runner, err := supervise.New(t.Context())
	testenv.Must(t, err)
	defer runner.Close()
	if b.config.Source, err = git.New(t.Context(), git.Config{Dir: filepath.Join(b.dir, "git"), Runner: runner}); err != nil {
		t.Fatal(err)
	}
	b.open()
	task, left := b.task(shell("ls -A")), ""
	task.Spec.Git = serveProject(t, nil)
	task.CacheLeft = func(name string) { left = name }
	if o, err := b.executor.Run(t.Context(), task, io.Discard); err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Fatalf("%v, %v", o, err)
	}
	if left == "" || !b.executor.HasCache(left) {
		t.Errorf("it is said to have left %q", left)
	}
	if err := b.config.Source.PruneUntil(t.Context(), -time.Hour, func() bool { return false }); err != nil || b.executor.HasCache(left) {
		t.Errorf("after pruning it is said to be there still; %v", err)
	}
}
