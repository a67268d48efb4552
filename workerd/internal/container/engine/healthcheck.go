//go:build linux

package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/text/tail"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/health"
)

// Ids of the trees of a health check. No result has such an id.
const (
	checkBase = "healthcheck-base"
	checkTree = "healthcheck"
)

// Healthcheck runs a small program in a new tree, like a step of a build. It contacts no
// registry and leaves nothing. Only one may run at a time.
func (e *Engine) Healthcheck(ctx context.Context) (err error) {
	e.healthcheckMu.Lock()
	defer e.healthcheckMu.Unlock()
	program, ok := health.Program()
	if !ok {
		return nil // there is no built-in test program for this architecture
	}
	if err := e.store.Delete(checkBase); err != nil { // A crash may have left the tree of an earlier check.
		return fmt.Errorf("remove the tree of an earlier check: %w", err)
	}
	base, err := e.store.Create(checkBase, "")
	if err != nil {
		return fmt.Errorf("make a tree: %w", err)
	}
	if err := os.WriteFile(filepath.Join(base.Dir(), "true"), program, 0o700); err != nil {
		return errors.Join(err, base.Discard())
	}
	if err := base.Commit(); err != nil {
		return fmt.Errorf("keep a tree: %w", err)
	}
	defer func() { err = errors.Join(err, e.store.Delete(checkBase)) }()
	tree, err := e.store.Create(checkTree, checkBase)
	if err != nil {
		return fmt.Errorf("copy a tree: %w", err)
	}
	defer func() { err = errors.Join(err, tree.Discard()) }()
	output := tail.Writer{Limit: 1000}
	exit, err := e.sandbox.Run(ctx, tree.Dir(), container.Command{Argv: []string{"/true"}, Env: []string{defaultPath}, Dir: "/"}, &output)
	if err != nil {
		return fmt.Errorf("run a program in a container: %w", err)
	}
	if exit.Code != 0 {
		return fmt.Errorf("run a program in a container: it exited with code %d and printed %q", exit.Code, output.String())
	}
	return nil
}
