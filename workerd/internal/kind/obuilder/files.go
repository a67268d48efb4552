//go:build linux

package obuilder

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/caches"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// collectFrom passes the build's files in dir to Request.Collect, unless Collect has already been
// called.
func (b *build) collectFrom(dir string) {
	if b.Collect == nil {
		return
	}
	workdir := "/" // the spec's final working directory, even if the build stopped earlier
	for _, step := range b.Spec.Steps {
		if op, ok := step.Op.(spec.Workdir); ok {
			workdir = resolvePath(workdir, op.Dir)
		}
	}
	if resolved, err := inroot.Resolve(dir, workdir); err == nil {
		// If the directory cannot be resolved, the patterns will match nothing.
		workdir = resolved
	}
	b.Collect(jobtree.Tree{Root: dir, Dir: workdir})
	b.Collect = nil
}

// collectResult is collectFrom for the last result of a spec.
func (b *build) collectResult(c *buildState) error {
	if b.Collect == nil {
		return nil
	}
	view, err := b.Store().Open(c.base)
	if err != nil {
		return fmt.Errorf("read the build's artifacts: %w", err)
	}
	b.collectFrom(view.Dir())
	return view.Close()
}

// findCacheScope returns the engine's scope for one of the build's caches.
func (b *build) findCacheScope(name, architecture string) string {
	if b.Files == nil {
		return b.Scope + architecture
	}
	return b.Files.Caches().StepScope(name, architecture)
}

// openCache returns a step's private copy of a cache.
func (b *build) openCache(ctx context.Context, name, architecture string, user spec.User, log io.Writer) (container.CacheDraft, error) {
	draft, err := b.OpenCache(ctx, b.findCacheScope(name, architecture), name, user)
	if err != nil || b.Files == nil {
		return draft, err
	}
	engine := b.Engine // a snapshot may be read after the build
	snapshot := func(scope string) caches.Snapshot {
		return func(ctx context.Context, read func(context.Context, string) error) error {
			private, err := engine.OpenCache(ctx, scope, name, user)
			if err != nil {
				return err
			}
			return errors.Join(read(ctx, private.Dir()), private.Discard())
		}
	}
	reopen := func() (string, error) {
		err := draft.Commit()
		draft = nil
		if err == nil {
			draft, err = engine.OpenCache(ctx, b.findCacheScope(name, architecture), name, user)
		}
		if err != nil {
			return "", err
		}
		return draft.Dir(), nil
	}
	owner := bundle.Owner{UID: int(user.UID), GID: int(user.GID)}
	cache := caches.StepCache{Name: name, Architecture: architecture, Dir: draft.Dir(), Owner: owner, Snapshot: snapshot, Reopen: reopen}
	err = b.Files.Caches().PrepareStepCache(ctx, cache, log)
	if err != nil && draft != nil {
		return nil, errors.Join(err, draft.Discard())
	}
	return draft, err
}
