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
func (w *writeBack) applyHoldingIgnored(ctx context.Context, artifacts *bundle.Reader, changes changeList) (err error) {
	names := changes.listNames()
	if len(names) == 0 {
		return w.applyByRules(ctx, artifacts, changes)
	}
	w.Unignored, err = w.holdIgnoredDuring(ctx, slices.ContainsFunc(names, mayHaveRules), func() (map[string]bool, error) {
		err := w.applyByRules(ctx, artifacts, changes)
		return w.listArrivals(err == nil), err
	})
	return err
}

// HoldIgnoredDuring calls unpack, which downloads some of a job's files. It holds the user's files that git stops ignoring,
// and returns their names.
func (r *Result) HoldIgnoredDuring(ctx context.Context, entries []bundle.Entry, unpack func() error) (unignored []string, err error) {
	if !slices.ContainsFunc(entries, func(e bundle.Entry) bool { return mayHaveRules(e.Name) }) {
		return nil, unpack()
	}
	return r.holdIgnoredDuring(ctx, true, func() (map[string]bool, error) { return nil, unpack() })
}

func mayHaveRules(name string) bool { return tree.FoldName(path.Base(name)) == ".gitignore" }

// holdIgnoredDuring calls change, which returns the files that have got the job's content.
func (r *Result) holdIgnoredDuring(ctx context.Context, changesRules bool, change func() (map[string]bool, error)) (all []string, err error) {
	var guards []*ignoreGuard
	for i := range r.repositories {
		g := &ignoreGuard{repository: &r.repositories[i]}
		defer g.releaseLock()
		if err := g.noteIgnored(ctx, changesRules); err != nil {
			return nil, fmt.Errorf("nothing was changed, since weir could not note which files git ignores: %w", err)
		}
		guards = append(guards, g)
	}
	isJobs, err := change()
	for _, g := range guards {
		unignored, holdErr := g.holdUnignored(context.WithoutCancel(ctx), isJobs)
		all = append(all, unignored...)
		err = errors.Join(err, holdErr)
	}
	return all, err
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
