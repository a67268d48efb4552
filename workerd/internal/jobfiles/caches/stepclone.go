package caches

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/dirs/treecopy"
)

// This file sends clones of the caches in a CI job's workspace back to the store.

// useInWorkspace calls use with the directory of a cache in the step's workspace, unless a step has removed it.
func (c *Caches) useInWorkspace(o *openCache, use func(dir string) error) error {
	if o.isMount {
		return use(c.step.MountDir(o.path))
	}
	dir, err := nofollow.Hold(c.place.Tree.Root, o.path, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer dir.Close()
	return use(dir.Path())
}

func (c *Caches) scanInWorkspace(o *openCache) (*dirstore.Contents, error) {
	contents := &dirstore.Contents{}
	err := c.useInWorkspace(o, func(dir string) (err error) {
		contents, err = scanContents(dir, o.cachePath, nil)
		return err
	})
	return contents, err
}

// listChangedInWorkspace returns the caches that have to go back after a step. Caches with outputs go back together.
func (c *Caches) listChangedInWorkspace() (changed []*openCache, _ error) {
	a, s := c.attempt, c.step
	var unchangedOutputs []*openCache
	hasBuilt := false
	for _, o := range s.open {
		before := s.atStart[o]
		now, err := c.scanInWorkspace(o)
		if err != nil || before == nil {
			return nil, fmt.Errorf("the worker cannot read %s: %w", o.text, err)
		}
		if now.Fingerprint != before.Fingerprint {
			changed = append(changed, o)
			hasBuilt = hasBuilt || (now.NewestOutput != 0 && now.OutputFingerprint != before.OutputFingerprint)
			continue
		}
		if now.NewestOutput != 0 {
			unchangedOutputs = append(unchangedOutputs, o)
		}
		if run, _ := o.copy.FindRun(a.hashCommand()); run.Changed == 0 && a.reportsUnchanged(o) {
			a.noteUnchanged(o)
		}
	}
	if hasBuilt {
		changed = append(changed, unchangedOutputs...)
	}
	return changed, nil
}

// sendClonesBack closes clones of some caches as if they were the first step's own copies.
func (c *Caches) sendClonesBack(changed []*openCache, outcome *pb.Outcome, log io.Writer) error {
	a, s := c.attempt, c.step
	store := a.manager.store
	var clones []*openCache
	for _, o := range changed {
		clone, err := c.cloneFromWorkspace(o)
		if err != nil {
			for _, made := range clones {
				store.DiscardCopies(made.copy)
			}
			return fmt.Errorf("the worker cannot copy %s: %w", o.text, err)
		}
		clones = append(clones, clone)
	}

	asFirst := c.actAsFirstStep(clones)
	asFirst.closeCopies(outcome, log)
	a.mu.Lock()
	a.saves = append(a.saves, asFirst.attempt.saves...)
	a.leftCache = asFirst.attempt.leftCache
	a.mu.Unlock()

	for i, o := range changed {
		clone := clones[i]
		if clone.isDropped {
			s.open = slices.DeleteFunc(s.open, func(other *openCache) bool { return other == o })
			continue
		}
		// The clone takes the place of the version from which it descends, as a job's own copy does.
		ancestor := o.copy.Filled
		isAncestor := func(idle *dirstore.Copy) bool {
			return idle.Key == o.copy.Key && idle.Filled == ancestor && idle != clone.copy
		}
		if !a.isOnBranch() {
			store.DiscardCopies(store.RemoveIdle(isAncestor)...)
		}
		o.copy = &dirstore.Copy{Record: store.ReadRecord(clone.copy)}
		o.sources = clone.sources
		o.saved = clone.saved
		o.isOld = false
		if o.copy.RewrittenBy != "" { // the record of the next step's sources would not show it
			c.StopGoingBack("an earlier step has rewritten a source while it built")
		}
	}
	return nil
}

// cloneFromWorkspace returns a cache whose copy has the record of o, and the present files in the workspace.
func (c *Caches) cloneFromWorkspace(o *openCache) (*openCache, error) {
	a := c.attempt
	made, err := a.manager.store.NewCopy(o.copy.Key, o.copy.UID)
	if err != nil {
		return nil, err
	}
	made.Record = o.copy.Record
	made.AddRun(dirstore.Run{Command: a.hashCommand(), Changed: a.grant.Proof.GetLease()})
	err = errors.Join(nofollow.Make(made.TreeDir(), o.owner), os.Chtimes(made.TreeDir(), emptyCacheTime, emptyCacheTime))
	if err == nil {
		err = c.useInWorkspace(o, func(dir string) error {
			// The dot leads to the directory itself if dir is a link in /proc.
			return errors.Join(treecopy.Copy(dir, made.TreeDir(), nil), treecopy.CopyDirAttributes(dir+"/.", made.TreeDir()))
		})
	}
	if err != nil {
		a.manager.store.DiscardCopies(made)
		return nil, err
	}
	clone := *o
	clone.copy = made
	clone.isClone = true
	return &clone, nil
}

// actAsFirstStep returns caches that have this step's lease, sources and secrets, and the first step's command. All
// their outputs count as new, so Close searches those of every step for the commit's hash.
func (c *Caches) actAsFirstStep(clones []*openCache) *Caches {
	a, s := c.attempt, c.step
	grant := a.grant
	grant.Spec = s.first.Spec
	first := &Caches{
		attempt: a.manager.Begin(grant, a.transfers), place: c.place, open: slices.Clone(clones), head: s.head, sourcesHash: s.sourcesHash,
	}
	first.place.Tree.Dir = s.workingDir
	if s.invocation != nil {
		first.invocation = new(*s.invocation)
		first.invocation.LaterSteps = slices.Concat(s.laterSteps, s.ExpectedSteps)
	}
	return first
}
