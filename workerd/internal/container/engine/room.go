//go:build linux

package engine

import (
	"context"
	"os"
	"time"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// OpenCache is container.Store.Cache. If the store copies the cache, it first makes room for that.
func (e *Engine) OpenCache(ctx context.Context, scope, name string, owner spec.User) (container.CacheDraft, error) {
	if store, ok := e.store.(container.CopyingStore); ok && e.makesRoom {
		done := e.makeRoom(ctx, store.MeasureCache(scope, name))
		defer done()
	}
	return e.store.Cache(scope, name, owner)
}

// makeRoom counts a tree that a step is about to write, until the step calls done. If the disk is short for it, makeRoom
// removes old results. It counts what it removes itself, since other steps use the free space up meanwhile.
func (e *Engine) makeRoom(ctx context.Context, size diskspace.Amount) (done func()) {
	if !e.makesRoom || size == (diskspace.Amount{}) {
		return func() {}
	}
	toFree := e.writes.Begin(e.dir, size)
	var freed diskspace.Amount
	deleteTree := func(id string) error {
		space, err := e.store.DeleteAndMeasure(id)
		freed = freed.Plus(space).Plus(e.measureLog(id))
		return err
	}
	for isRemoved := true; isRemoved && !freed.Covers(toFree) && ctx.Err() == nil; {
		var err error
		if isRemoved, err = e.pruneOldest(time.Now(), deleteTree); err != nil {
			e.log.Warn("could not remove an old result to make room for a copy", "error", err)
		}
	}
	return func() { e.writes.End(size) }
}

// measureLog returns the space of a result's log, or nothing if it has none.
func (e *Engine) measureLog(id string) diskspace.Amount {
	info, err := os.Lstat(e.index.logPath(id))
	if err != nil {
		return diskspace.Amount{}
	}
	return diskspace.Amount{Bytes: osfile.SpaceOf(info), Inodes: 1}
}
