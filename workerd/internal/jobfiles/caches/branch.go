package caches

import (
	"context"
	"errors"
	"io"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/copies"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// A job for a branch or pull request only reads the shared caches. It keeps its own copies on this
// worker, one for each command, and never saves them in the cluster. Such a copy has the branch's key from
// the moment it is made.

// isOnBranch reports whether the job keeps copies for its branch.
func (a *Attempt) isOnBranch() bool {
	spec := a.grant.Spec
	return a.grant.Files.GetCacheBranch() != "" && spec.GetOnlyReadsCaches() && !a.hasWorkspace() && spec.GetReopens() == 0
}

func (a *Attempt) branchKey(name string) copies.Key {
	return a.ownKey(name).OnBranch(a.grant.Files.CacheBranch + " of " + a.describeRepository())
}

// FindBranchPath returns the checkout's path at which the job's branch has last built with this command, or "".
func (a *Attempt) FindBranchPath() string {
	if a == nil || !a.isOnBranch() {
		return ""
	}
	suffix := commandMark + a.hashCommand()
	_, record := a.manager.store.FindIdle(func(c *copies.Copy) bool {
		return c.BuiltAt != "" && strings.HasSuffix(c.Key.Name, suffix) && c.Key == a.branchKey(c.Key.Name)
	})
	return record.BuiltAt
}

// findBranchCopy returns the branch's copy for this command, or nil. The copy of another command counts
// too, unless the commands have separate shared caches.
func (c *Caches) findBranchCopy(o *openCache) *copies.Copy {
	a, store := c.attempt, c.attempt.manager.store
	findByPrefix := func(prefix string) *copies.Copy {
		found, _ := store.FindIdle(func(idle *copies.Copy) bool {
			name := idle.Key.Name
			return strings.HasPrefix(name, prefix) && idle.Key == a.branchKey(name) && idle.UID == c.uid() && !a.isReadCleared(name, idle.State)
		})
		return found
	}
	own := findByPrefix(o.names[0])
	if own != nil || o.saved.GetCacheName() == o.names[0] || store.HasCache(a.ownKey(o.names[0]).ID()) {
		return own
	}
	return findByPrefix(o.usualName() + commandMark)
}

// cloneBranchCopy gives the job a clone of its branch's copy, if there is one. A failed or cancelled
// build then leaves the copy for the next.
func (c *Caches) cloneBranchCopy(ctx context.Context, o *openCache) {
	store := c.attempt.manager.store
	for idle := c.findBranchCopy(o); idle != nil; idle = c.findBranchCopy(o) {
		made, err := c.newEmptyCopy(o)
		if err != nil { // the copy that takes its place fails likewise, and reports it
			return
		}
		state, sources, err := cloneIdle(ctx, store, idle, made.TreeDir())
		if err == nil {
			made.State = state
			o.copy, o.sources = made, sources
			o.origin, o.label = "kept on this worker for this branch", fromWorker
			return
		}
		store.DiscardCopies(made)
		if !errors.Is(err, copies.ErrTaken) { // otherwise another job of the branch has just replaced it
			return
		}
	}
}

// keepForBranch replaces the branch's copies with the job's.
func (c *Caches) keepForBranch(succeeded bool, log io.Writer) {
	a, store := c.attempt, c.attempt.manager.store
	for _, o := range c.open {
		own, key, lease := o.copy, o.copy.Key, o.copy.UsedBy
		newer, _ := store.FindIdle(func(idle *copies.Copy) bool { return idle.Key == key && idle.UsedBy > lease })
		// An empty copy would hide a shared version that appears later.
		isUseless := !o.isChanged && (!succeeded || o.label == fromNowhere)
		if newer != nil || isUseless {
			store.DiscardCopies(own)
			continue
		}
		if o.inCheckout != "" {
			own.BuiltAt = c.place.Checkout
		}
		if err := a.manager.replaceBranchCopy(own); err != nil {
			logline.Write(log, "Cache %s: not kept for this branch: %v", o.text, err)
			store.DiscardCopies(own)
			continue
		}
		for _, name := range o.names { // A shared copy outlasts the branch's.
			if store.HasCache(a.ownKey(name).ID()) {
				key = a.ownKey(name)
			}
		}
		a.noteLeftCache(key)
	}
	c.open = nil
}

// replaceBranchCopy stores a copy in place of the earlier one with its key, or says why there is no room for it.
func (m *Manager) replaceBranchCopy(own *copies.Copy) error {
	// Make room first: the earlier copy can then be deleted for it, instead of waiting in the trash.
	shortage := m.makeBranchRoom()
	m.store.DiscardCopies(m.store.RemoveIdle(func(idle *copies.Copy) bool { return idle.Key == own.Key })...)
	if shortage != "" {
		return errors.New(shortage)
	}
	if err := m.store.CheckBranchLimits(own); err != nil {
		return err
	}
	return m.store.PutCopy(own)
}
