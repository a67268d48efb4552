package upload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// A write-back must not cause the upload of a file that git has ignored until then. So it compares git's answers before
// and after, whichever rule has changed, and holds such files: see tree.HeldFile.

// ignoreGuard is one repository during a write-back.
type ignoreGuard struct {
	*repository
	held    tree.NameSet // before the write-back
	private tree.NameSet // those, and the names that git ignored then
	stored  tree.NameSet // the list on disk
}

// applyHoldingIgnored is applyByRules, and holds the user's files that git stops ignoring.
func (w *writeBack) applyHoldingIgnored(ctx context.Context, artifacts *bundle.Reader, changes changeList) error {
	names := changes.listNames()
	if len(names) == 0 {
		return w.applyByRules(ctx, artifacts, changes)
	}
	changesRules := slices.ContainsFunc(names, func(name string) bool { return tree.FoldName(path.Base(name)) == ".gitignore" })
	var guards []*ignoreGuard
	for i := range w.repositories {
		g := &ignoreGuard{repository: &w.repositories[i]}
		unlock, err := tree.LockHeld(ctx, g.dir)
		if err == nil {
			defer unlock()
			err = g.readPrivateNames(ctx)
		} else if !changesRules && ctx.Err() == nil { // its .git is read-only, which need not stop other changes
			continue
		}
		if err == nil && changesRules { // for an upload that runs meanwhile, or after a crash
			err = g.storeHeld(g.private)
		}
		if err != nil {
			return fmt.Errorf("nothing was changed, since weir could not note which files git ignores: %w", err)
		}
		guards = append(guards, g)
	}
	err := w.applyByRules(ctx, artifacts, changes)
	isJobs := w.listArrivals(err == nil)
	for _, g := range guards {
		unignored, holdErr := g.holdUnignored(context.WithoutCancel(ctx), isJobs)
		w.Unignored = append(w.Unignored, unignored...)
		err = errors.Join(err, holdErr)
	}
	return err
}

// listArrivals returns the files that now have the job's content, which is no secret from the job.
func (w *writeBack) listArrivals(isComplete bool) map[string]bool {
	hasArrived := map[string]bool{}
	for _, f := range w.staged {
		hasArrived[f.Name] = isComplete // also if the tree had that content already
	}
	for _, s := range w.Skipped {
		delete(hasArrived, s.Name)
	}
	for _, name := range slices.Concat(w.Made, w.Changed) {
		hasArrived[name] = true
	}
	return hasArrived
}

func (g *ignoreGuard) readPrivateNames(ctx context.Context) (err error) {
	if g.held, err = tree.ReadHeld(g.dir); err != nil {
		return err
	}
	g.stored = g.held
	g.private, err = tree.ListIgnored(ctx, g.dir)
	maps.Copy(g.private, g.held)
	return err
}

func (g *ignoreGuard) storeHeld(held tree.NameSet) error {
	if maps.Equal(held, g.stored) {
		return nil
	}
	g.stored = held
	return tree.WriteHeld(g.dir, held)
}

// holdUnignored holds the private files that git would now add, and no others. It returns those that were not held before.
func (g *ignoreGuard) holdUnignored(ctx context.Context, isJobs map[string]bool) (unignored []string, err error) {
	if len(g.private) == 0 {
		return nil, nil
	}
	untracked, err := tree.ListUntracked(ctx, g.dir)
	if err != nil {
		return nil, errors.Join(err, g.storeHeld(g.private))
	}
	held := tree.NameSet{}
	for _, name := range untracked {
		if !g.private.Covers(name) || isJobs[g.prefix+name] {
			continue
		}
		held[name] = true
		if !g.held.Covers(name) {
			unignored = append(unignored, g.prefix+name)
		}
	}
	return unignored, g.storeHeld(held)
}

// mayBeHeld reports whether one of some names is new to the view, and needs a listing to tell if it may be sent.
func (v *view) mayBeHeld(names []string) bool {
	heldIn := map[*repository]tree.NameSet{}
	for _, name := range names {
		r := findRepository(v.repositories, name)
		if r == nil || tree.Find(v.files, name) != nil {
			continue
		}
		var err error
		if heldIn[r] == nil {
			heldIn[r], err = tree.ReadHeld(r.dir)
		}
		if err != nil || heldIn[r].Covers(name[len(r.prefix):]) {
			return true
		}
	}
	return false
}
