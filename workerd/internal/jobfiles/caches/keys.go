package caches

import (
	"github.com/weirbuild/weir/internal/protocol/cachename"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
)

// OwnKey returns the key of a cache, a workspace or a kept directory in a job's own scope.
func OwnKey(g transfer.Grant, name string) dirstore.Key { return keyIn(g, g.CacheScope, name) }

func (a *Attempt) ownKey(name string) dirstore.Key { return OwnKey(a.grant, name) }

// keyIn returns the key of a cache in the job's own scope, or in the one that it may read.
func keyIn(g transfer.Grant, scope, name string) dirstore.Key {
	key := dirstore.Key{Cluster: g.Cluster, Pool: g.Proof.GetPool(), Scope: scope, Name: name, Cleared: g.Files.GetReadClearedAtLease()}
	if scope == g.CacheScope {
		key.Cleared = g.Files.GetClearedAtLease()
	}
	for _, c := range g.Files.GetCleared() {
		if c.Scope == scope && cachename.Matches(name, c.Name) {
			key.Cleared = max(key.Cleared, c.Lease)
		}
	}
	return key
}

// DiscardCleared removes this worker's copies of the caches that were cleared in the job's scope.
func DiscardCleared(store *dirstore.Store, g transfer.Grant) {
	store.DiscardCopies(store.RemoveIdle(func(c *dirstore.Copy) bool {
		key := c.Key.WithoutBranch()
		now := OwnKey(g, c.Key.Name)
		key.Cleared = now.Cleared
		return key == now && c.Key.Cleared < now.Cleared
	})...)
}

// isReadCleared reports whether a version descends from one in the read scope that was cleared.
func (a *Attempt) isReadCleared(name string, state dirstore.State) bool {
	return state.ReadFrom != 0 && a.readKey(name).Scope != "" && state.ReadFrom <= a.readKey(name).Cleared
}

// readKey returns the key of the cache that the attempt may start from, but not write.
func (a *Attempt) readKey(name string) dirstore.Key {
	return keyIn(a.grant, a.grant.Files.GetReadScope(), name)
}
