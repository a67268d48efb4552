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
	ignored tree.NameSet // before the write-back
	held    tree.NameSet // likewise
	unlock  func()       // nil: it does not have the lock of the held names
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
		defer g.releaseLock()
		if err := g.noteIgnored(ctx, changesRules); err != nil {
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

// lockAndReadHeld keeps other write-backs from changing the held names, until releaseLock.
func (g *ignoreGuard) lockAndReadHeld(ctx context.Context) (err error) {
	if g.unlock, err = tree.LockHeld(ctx, g.dir); err != nil {
		return err
	}
	g.held, err = tree.ReadHeld(g.dir)
	return err
}

func (g *ignoreGuard) releaseLock() {
	if g.unlock != nil {
		g.unlock()
	}
}

// noteIgnored comes before any change. If a .gitignore is about to change, it holds all ignored names, for an upload
// that runs meanwhile or after a crash.
func (g *ignoreGuard) noteIgnored(ctx context.Context, changesRules bool) (err error) {
	if changesRules {
		err = g.lockAndReadHeld(ctx)
	} else {
		g.held, err = tree.ReadHeld(g.dir)
	}
	if err == nil {
		g.ignored, err = tree.ListIgnored(ctx, g.dir)
	}
	if err != nil || !changesRules {
		return err
	}
	all := maps.Clone(g.held)
	maps.Copy(all, g.ignored)
	return tree.WriteHeld(g.dir, all)
}

// holdUnignored holds the files that were ignored or held and that git would now add, and no others. It returns those
// that were not held before.
func (g *ignoreGuard) holdUnignored(ctx context.Context, isJobs map[string]bool) (unignored []string, err error) {
	if len(g.ignored)+len(g.held) == 0 {
		return nil, nil
	}
	untracked, err := tree.ListUntracked(ctx, g.dir)
	if err != nil {
		return nil, err
	}
	held := tree.NameSet{}
	for _, name := range untracked {
		switch {
		case isJobs[g.prefix+name]:
		case g.held.Covers(name):
			held[name] = true
		case g.ignored.Covers(name):
			held[name] = true
			unignored = append(unignored, g.prefix+name)
		}
	}
	if g.unlock != nil {
		return unignored, tree.WriteHeld(g.dir, held)
	}
	if maps.Equal(held, g.held) { // the usual case needs no lock
		return nil, nil
	}
	if err := g.lockAndReadHeld(ctx); err != nil {
		return nil, err
	}
	return g.holdUnignored(ctx, isJobs)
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
