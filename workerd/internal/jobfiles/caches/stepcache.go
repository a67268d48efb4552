package caches

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/dirs/treecopy"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// StepCache is a cache of an OBuilder step. The engine keeps its versions.
type StepCache struct {
	Name         string
	Architecture string // that of the step's image; "": the worker's own
	Dir          string // the step's private copy
	Owner        bundle.Owner
	// Snapshot returns access to the newest version in one of the engine's scopes.
	Snapshot func(scope string) Snapshot
	// Reopen commits the step's copy, and returns the directory of a new copy of the newest version.
	Reopen func() (dir string, err error)
}

// StepScope returns the scope in which an OBuilder engine keeps one of the attempt's caches.
func (a *Attempt) StepScope(name, architecture string) string {
	return stepScope(a.ownKey(nameCache(architecture, "obuilder", name)), architecture)
}

// stepScope returns the engine's scope for a cache key. The scope changes when the caches are
// cleared, and the engine then prunes the old caches like any unused ones.
func stepScope(k dirstore.Key, architecture string) string {
	if architecture != "" {
		k.Scope += " as " + architecture
	}
	if k.Cleared == 0 {
		return k.Scope
	}
	return fmt.Sprintf("%s cleared at %d", k.Scope, k.Cleared)
}

// PrepareStepCache fills an empty step cache from another source, if there is one. If the pool
// shares step caches, the cache is saved after a successful build.
func (a *Attempt) PrepareStepCache(ctx context.Context, c StepCache, log io.Writer) error {
	name := nameCache(c.Architecture, "obuilder", c.Name)
	isShared := a.grant.Files.GetShareCaches() == pb.CacheSharing_CACHE_SHARING_ALL
	if !isShared && a.grant.Files.GetReadScope() == "" {
		return nil
	}
	if isShared {
		a.planSave(savePart{key: a.ownKey(name), snapshot: c.Snapshot(a.StepScope(c.Name, c.Architecture))})
	}
	isEmpty := isEmptyDir(c.Dir)
	if isEmpty {
		// One step fills the cache for all. If it fails, the others try at the same time, so that
		// their timeouts do not add up.
		unlock, err := a.manager.downloads.LockOrWait(ctx, a.ownKey(name))
		if err != nil {
			return err
		}
		if unlock != nil {
			defer unlock()
		}
		if c.Dir, err = c.Reopen(); err != nil {
			return err
		}
		isEmpty = isEmptyDir(c.Dir)
	}
	if !isEmpty {
		a.manager.metrics.cacheStarts.WithLabelValues(fromWorker).Inc()
		if isShared {
			// the lookup postpones the saved version's expiry
			_, _ = a.findFirstSaved(ctx, a.grant.CacheScope, []string{name}, true)
		}
		logline.Write(log, logtext.Cache+"%s: kept on this worker%s", c.Name, a.manager.store.TakeNote(a.ownKey(name)))
		return nil
	}
	origin, err := a.fillStepCache(ctx, name, c, isShared)
	if err == nil && !isEmptyDir(c.Dir) {
		_, err = c.Reopen()
	}
	if err != nil {
		return fmt.Errorf("prepare the cache %s: %w", c.Name, err)
	}
	logline.Write(log, logtext.Cache+"%s: %s", c.Name, origin)
	return nil
}

// fillStepCache fills a cache from the first source that works, and says which. Without one, the directory is
// empty. An error means that it could not be emptied again.
func (a *Attempt) fillStepCache(ctx context.Context, name string, c StepCache, isShared bool) (origin string, err error) {
	own := a.ownKey(name)
	other := a.readKey(name)
	restore := func(key dirstore.Key) (string, error) {
		how, _, err := a.restoreSaved(ctx, key, cacheFill{dir: c.Dir, owner: &c.Owner})
		return how, err
	}
	origin = "starts empty"
	label := fromNowhere
	defer func() { a.manager.metrics.cacheStarts.WithLabelValues(label).Inc() }()
	for _, source := range []struct {
		isPossible bool
		label      string
		fill       func() (string, error)
	}{
		{isShared, fromCluster, func() (string, error) { return restore(own) }},
		{other.Scope != "", fromReadScope, func() (string, error) {
			return "copied on this worker", copySnapshot(ctx, c.Snapshot(stepScope(other, c.Architecture)), c.Dir)
		}},
		{other.Scope != "" && isShared, fromReadScope, func() (string, error) { return restore(other) }},
	} {
		if !source.isPossible {
			continue
		}
		how, err := source.fill()
		if err == nil {
			a.manager.saver.recordRestored(own, c.Dir)
			label = source.label
			if label == fromReadScope {
				how += ", from the client whose caches this job may read"
			}
			return how, nil
		}
		if !errors.Is(err, errNotSaved) && !errors.Is(err, dirstore.ErrTaken) && !errors.Is(err, errEmpty) {
			origin = "starts empty, since it could not be restored: " + client.Message(err)
		}
		if err := removeEntries(c.Dir); err != nil {
			return "", err
		}
	}
	return origin, nil
}

func copySnapshot(ctx context.Context, snapshot Snapshot, to string) error {
	return snapshot(ctx, func(ctx context.Context, dir string) error {
		if isEmptyDir(dir) {
			return errEmpty
		}
		return treecopy.Copy(dir, to, func(string, string) error { return context.Cause(ctx) })
	})
}

func removeEntries(dir string) error {
	if err := dirstore.AllowChanges(dir); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, owndir.RemoveAll(filepath.Join(dir, e.Name())))
	}
	return err
}
