package jobfiles

import (
	"context"
	"fmt"
	"io"

	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// StepCache is a cache of an OBuilder step. The engine keeps its versions.
type StepCache struct {
	Name  string
	Dir   string // the step's private copy
	Owner bundle.Owner
	// Snapshot returns access to the newest version in one of the engine's scopes.
	Snapshot func(scope string) Snapshot
}

// StepScope returns the scope in which an OBuilder engine keeps the attempt's caches.
func (a *Attempt) StepScope() string { return a.ownKey("").stepScope() }

// stepScope changes when the caches are cleared. The engine prunes the old ones like any unused cache.
func (k cacheKey) stepScope() string {
	if k.Cleared == 0 {
		return k.Scope
	}
	return fmt.Sprintf("%s cleared at %d", k.Scope, k.Cleared)
}

// PrepareStepCache fills a step's cache if it is empty and can be had elsewhere. If the pool shares such
// caches, it is saved after a successful build.
func (a *Attempt) PrepareStepCache(ctx context.Context, c StepCache, log io.Writer) error {
	name, isShared := nameCache("obuilder", c.Name), a.grant.Files.GetShareCaches() == pb.CacheSharing_CACHE_SHARING_ALL
	if !isShared && a.grant.Files.GetReadScope() == "" {
		return nil
	}
	if isShared {
		a.planSave(name, c.Snapshot(a.StepScope()))
	}
	if !isEmptyDir(c.Dir) {
		a.manager.metrics.cacheStarts.WithLabelValues(fromWorker).Inc()
		if isShared {
			a.lookUpBriefly(ctx, a.ownKey(name))
		}
		writeLine(log, "Cache %s: kept on this worker%s", c.Name, a.manager.saver.describeRefusal(a.ownKey(name)))
		return nil
	}
	origin, err := a.fillCache(ctx, cacheFill{name: name, dir: c.Dir, owner: &c.Owner, isShared: isShared, readable: c.Snapshot(a.readKey(name).stepScope())})
	if err != nil {
		return fmt.Errorf("prepare the cache %s: %w", c.Name, err)
	}
	writeLine(log, "Cache %s: %s", c.Name, origin)
	return nil
}
