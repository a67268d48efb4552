//go:build linux

package treetest

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/worktree/liveedit"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/bundle"
)

var caselessDir = flag.String("caseless-dir", "", "directory on a disk that ignores case, for the workers of the tests of names in other case")

// waysToSend save a new file with the content "upper", and bring it to the worker.
var waysToSend = map[string]func(h *history, c *command, name string) error{"upload": beginNextCommand, "edit": deliverEdit}

func newCaseHistory(t *testing.T) *history {
	h := newHistory(t, 0)
	if *caselessDir != "" {
		dir, err := os.MkdirTemp(*caselessDir, "")
		h.must(err)
		h.workspace.Dir = dir
		t.Cleanup(func() { h.must(os.RemoveAll(dir)) })
	}
	return h
}

// A new file X.C must not replace x.c on the worker. Both arrive, or the worker says why they cannot.
func TestNameInOtherCase(t *testing.T) {
	t.Parallel()
	for name, send := range waysToSend {
		t.Run(name, func(t *testing.T) {
			h := newCaseHistory(t)
			h.must(os.WriteFile(filepath.Join(h.top, "x.c"), []byte("lower"), 0o644))
			c := &command{followsEdits: true}
			h.beginCommand(c)
			err := send(h, c, "X.C")
			lower, _ := os.ReadFile(filepath.Join(h.workspace.Checkout(), "x.c")) // a missing file has the wrong content
			upper, _ := os.ReadFile(filepath.Join(h.workspace.Checkout(), "X.C"))
			isAsWanted := err == nil && string(upper) == "upper"
			if *caselessDir != "" {
				isAsWanted = err != nil && strings.Contains(err.Error(), "the same name")
			}
			if !isAsWanted || string(lower) != "lower" {
				t.Errorf("the worker has %q and %q, with the error %v", lower, upper, err)
			}
		})
	}
}

// A new directory LIB must not be merged with lib, since the write-back would then move the user's file to lib.
func TestDirectoryInOtherCase(t *testing.T) {
	t.Parallel()
	for name, send := range waysToSend {
		t.Run(name, func(t *testing.T) {
			h := newCaseHistory(t)
			h.saveInDirectory("lib/a.c", "lower")
			c := &command{followsEdits: true}
			h.beginCommand(c)
			c.request.WriteBack = true
			err := send(h, c, "LIB/b.c")
			upper, _ := os.ReadFile(filepath.Join(h.workspace.Checkout(), "LIB/b.c")) // a missing file has the wrong content
			isAsWanted := err == nil && string(upper) == "upper"
			if *caselessDir != "" {
				isAsWanted = err != nil && strings.Contains(err.Error(), "the same name")
			}
			if !isAsWanted {
				t.Errorf("the worker has %q, with the error %v", upper, err)
			}
		})
	}
}

func (h *history) saveInDirectory(name, text string) {
	path := filepath.Join(h.top, name)
	h.must(os.MkdirAll(filepath.Dir(path), 0o755))
	h.must(os.WriteFile(path, []byte(text), 0o644))
}

func deliverEdit(h *history, c *command, name string) (failure error) {
	options := liveedit.FollowOptions{
		Failed:  func(err error) { failure = errors.Join(failure, err) },
		Refused: func(refused []bundle.Skipped) { failure = errors.Join(failure, fmt.Errorf("refused: %v", refused)) },
	}
	follower, _, _ := h.followEdits(c.result, options, nil)
	h.saveInDirectory(name, "upper")
	follower.Deliver(h.t.Context())
	return failure
}

func beginNextCommand(h *history, c *command, name string) error {
	ctx := h.t.Context()
	_, err := h.workspace.End(ctx, 1, c.request, nil) // without changes, no scratch file is needed
	h.must(err)
	h.saveInDirectory(name, "upper")
	result, err := upload.Send(ctx, h.store, upload.Options{Dir: h.top, WithGit: true, WithReport: true})
	h.must(err)
	sent, err := h.store.openLayers(ctx, result.Layers)
	h.must(err)
	_, err = h.workspace.Begin(ctx, sent, c.request)
	return err
}

// Branches whose names differ only in case stay apart on the worker, also if its disk ignores case.
func TestBranchInOtherCase(t *testing.T) {
	t.Parallel()
	branches := []string{"Main", "Main/fix"}
	for _, branch := range branches[:testenv.Shrink(t, len(branches), 1)] {
		for _, isLive := range []bool{false, true} {
			t.Run(fmt.Sprint(branch, ", live: ", isLive), func(t *testing.T) {
				h := newCaseHistory(t)
				commit := []string{"-c", "user.name=a", "-c", "user.email=a@localhost", "commit", "--quiet", "--allow-empty", "--message=next"}
				h.runGit("symbolic-ref", "HEAD", "refs/heads/main")
				h.runGit("add", ".")
				h.runGit(commit...)
				c := &command{followsEdits: isLive}
				h.beginCommand(c)
				bringToWorker := func() {
					_, err := h.workspace.End(t.Context(), 1, c.request, nil) // without changes, no scratch file is needed
					h.must(err)
					h.beginCommand(c)
				}
				if isLive {
					follower, _, _ := h.followEdits(c.result, liveedit.FollowOptions{}, func(name string) { t.Errorf("%s is refused", name) })
					bringToWorker = func() { follower.Deliver(t.Context()) }
				}
				for _, step := range [][]string{
					{"checkout", "--quiet", "-b", branch}, commit, {"status"}, {"checkout", "--quiet", "main"}, commit,
					{"checkout", "--quiet", branch}, {"branch", "--force", "main", "main~1"},
				} {
					h.runGit(step...)
					bringToWorker()
					h.compareBranches()
				}
			})
		}
	}
}

func (h *history) compareBranches() {
	ask := func(dir string) string {
		out, err := exec.Command("git", "-C", dir, "rev-parse", "HEAD", "main", "--symbolic-full-name", "HEAD").CombinedOutput()
		return fmt.Sprint(string(out), err)
	}
	if got, want := ask(h.workspace.Checkout()), ask(h.top); got != want {
		h.failf("the job's git says %q, want %q", got, want)
	}
}
