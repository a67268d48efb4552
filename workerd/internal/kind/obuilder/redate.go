//go:build linux

package obuilder

import (
	"context"
	"fmt"
	"os"
	"path"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/engine"
)

// redateCopies gives the files of backdated copies in the tree dir the time at which their steps ran, if a cache may
// have a file with a time in between. Another build can have made that file before the copy, and moved it into the
// cache afterwards. The step's caches must be open, so that they get no more files.
func (b *build) redateCopies(ctx context.Context, dir string, copies []engine.Backdated) error {
	store, isSharing := b.Store().(container.SharingStore)
	if !isSharing {
		return nil
	}
	preserved := store.FindPreservedCacheTime()
	newTimes := map[int64]int64{} // Consecutive copies have one time, and all get that of the last.
	for _, c := range copies {
		if !preserved.Before(c.FileTime) {
			newTimes[c.FileTime.UnixNano()] = c.Created.UnixNano()
		}
	}
	if len(newTimes) == 0 {
		return nil
	}
	hasChanged, err := replaceTimes(ctx, dir, newTimes)
	if err != nil {
		return fmt.Errorf("set the times of copied files: %w", err)
	}
	if hasChanged {
		b.CountOwnCopy() // overlayfs has copied the files up
	}
	return nil
}

// replaceTimes changes each time of modification that is a key of newTimes. It searches the whole tree, because
// earlier steps may have moved the files.
func replaceTimes(ctx context.Context, dir string, newTimes map[int64]int64) (hasChanged bool, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return false, err
	}
	defer root.Close()
	err = tree.Walk(root, func(parent tree.Dir, name string, stat tree.Stat) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		newTime, ok := newTimes[stat.Modified]
		if !ok {
			return nil
		}
		hasChanged = true
		return parent.SetTime(path.Base(name), newTime)
	})
	return hasChanged, err
}
