//go:build linux

package engine

import (
	"context"
	"io"

	"github.com/weirbuild/weir/workerd/internal/container"
)

// CanShare reports whether a step on a pinned base may have Step.Shared.
func (e *Engine) CanShare(base string) bool {
	store, ok := e.store.(container.SharingStore)
	return ok && store.CanShare(base)
}

// ensureShared makes or finds the result of a step's Shared, if it has one. The flight pins that result itself, because
// the build that started the flight may leave, and other builds may have asked for another shared result or for none.
func (e *Engine) ensureShared(ctx context.Context, s Step, f *flight) error {
	if s.Shared == nil {
		return nil
	}
	shared := *s.Shared
	shared.isShared = true
	if err := e.ensureResult(ctx, shared, NewLog(io.Discard)); err != nil {
		return err
	}
	f.shared = shared.ID
	return nil
}
