//go:build linux

package docker

import (
	"context"
	"time"

	"github.com/weirbuild/weir/workerd/executor"
)

var _ executor.Cacher = (*Executor)(nil)

// reportCache reports the cache that a job leaves. The engine has no name for it, so the job's finish time
// identifies it.
func reportCache(t executor.Task) { t.LeaveCache(time.Now().UTC().Format(time.RFC3339Nano)) }

// Prune makes the engine remove all caches that were unused for the given time, and records the cutoff for
// HasCache. See Engine and diskspace.Cache.
func (e *Executor) Prune(ctx context.Context, unused time.Duration, _ func() bool) error {
	before := time.Now().Add(-unused)
	if err := e.cfg.Engine.Prune(ctx, unused); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if before.After(e.prunedBefore) {
		e.prunedBefore = before
	}
	return nil
}

// HasCache implements executor.Cacher. It only knows what Prune has removed since this process started.
func (e *Executor) HasCache(ended string) bool {
	at, err := time.Parse(time.RFC3339Nano, ended)
	e.mu.Lock()
	defer e.mu.Unlock()
	return err != nil || !at.Before(e.prunedBefore)
}
