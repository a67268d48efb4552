//go:build linux

package weirtest

import (
	"io"
	"net/http"
	"net/http/cgi"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// Result is what a command has printed, and its exit code.
type Result struct {
	Out, Err string
	Code     int // -1: ended by a signal
}

// Run runs a command until it exits.
func Run(t testing.TB, cmd *exec.Cmd) Result {
	t.Helper()
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return Result{Out: stdout.String(), Err: stderr.String(), Code: cmd.ProcessState.ExitCode()}
}

// MustRun runs a command that must succeed, and returns its standard output.
func MustRun(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	r := Run(t, cmd)
	if r.Code != 0 {
		t.Fatalf("%s: %v\n%s%s", cmd, cmd.ProcessState, r.Out, r.Err)
	}
	return r.Out
}

// Buffer is output that a test reads while it grows.
type Buffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Contains reports whether the output so far contains a text.
func (b *Buffer) Contains(part string) bool { return strings.Contains(b.String(), part) }

// GitEnv makes git ignore the machine's configuration, and gives it an author.
var GitEnv = []string{
	"GIT_CONFIG_GLOBAL=" + os.DevNull, "GIT_CONFIG_NOSYSTEM=1",
	"GIT_AUTHOR_NAME=weir", "GIT_AUTHOR_EMAIL=weir@localhost", "GIT_COMMITTER_NAME=weir", "GIT_COMMITTER_EMAIL=weir@localhost",
}

// RunGit runs a git command that must succeed, and returns its trimmed output.
func RunGit(t testing.TB, dir string, args ...string) string {
	t.Helper()
	cmd := exec.Command("git", append([]string{"-c", "gc.auto=0"}, args...)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), GitEnv...)
	return strings.TrimSpace(MustRun(t, cmd))
}

// GitHandler serves the repositories below a directory, whoever owns them.
func GitHandler(t testing.TB, dir string) http.Handler {
	t.Helper()
	env := []string{
		"GIT_PROJECT_ROOT=" + dir,
		"GIT_HTTP_EXPORT_ALL=1",
		"GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=safe.directory",
		"GIT_CONFIG_VALUE_0=*",
	}
	return &cgi.Handler{Path: testenv.Need(t, "git", "git"), Args: []string{"http-backend"}, Env: append(env, GitEnv...), Stderr: io.Discard}
}
