//go:build linux

package treetest

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/upload"
)

var caselessDir = flag.String("caseless-dir", "", "directory on a disk that ignores case, for the worker of TestNameInOtherCase")

// A new file X.C must not replace x.c on the worker. Both arrive, or the worker says why they cannot.
func TestNameInOtherCase(t *testing.T) {
	t.Parallel()
	for name, send := range map[string]func(*history, *command) error{"upload": beginNextCommand, "edit": deliverEdit} {
		t.Run(name, func(t *testing.T) {
			h := newHistory(t, 0)
			if *caselessDir != "" {
				h.workspace.Dir = filepath.Join(*caselessDir, name)
				h.must(os.Mkdir(h.workspace.Dir, 0o755))
				t.Cleanup(func() { h.must(os.RemoveAll(h.workspace.Dir)) })
			}
			h.must(os.WriteFile(filepath.Join(h.top, "x.c"), []byte("lower"), 0o644))
			c := &command{followsEdits: true}
			h.beginCommand(c)
			err := send(h, c)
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

func (h *history) saveUpperName() {
	h.must(os.WriteFile(filepath.Join(h.top, "X.C"), []byte("upper"), 0o644))
}

func deliverEdit(h *history, c *command) (failure error) {
	options := upload.FollowOptions{Failed: func(err error) { failure = errors.Join(failure, err) }}
	follower, _, _ := h.followEdits(c.result, options, func(name string) { h.t.Errorf("%s is refused", name) })
	h.saveUpperName()
	follower.Deliver(h.t.Context())
	return failure
}

func beginNextCommand(h *history, c *command) error {
	ctx := h.t.Context()
	_, err := h.workspace.End(ctx, 1, c.request, nil) // without changes, no scratch file is needed
	h.must(err)
	h.saveUpperName()
	result, err := upload.Send(ctx, h.store, upload.Options{Dir: h.top, WithGit: true, WithReport: true})
	h.must(err)
	sent, err := h.store.openLayers(ctx, result.Layers)
	h.must(err)
	_, err = h.workspace.Begin(ctx, sent, c.request)
	return err
}
