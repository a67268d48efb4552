package upload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/gitcmd"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// Neither a write-back nor a change of rules during a session may cause the upload of a file that git has ignored until
// then. So sessions and write-backs hold all ignored names in advance, and the last to end releases the names that git
// still ignores. weir holds names, not contents: a copy or a renamed file is a new file, as it is for git. See tree.HeldFile.

// lockHolding takes the lock that all sessions and write-backs share while they need names held in advance.
func (r *Result) lockHolding(ctx context.Context) (unlock func(), err error) {
	if len(r.repositories) == 0 {
		return func() {}, nil
	}
	return fsutil.Lock(ctx, r.holdingLock(), fsutil.Shared, func() error { return nil })
}

func (r *Result) holdingLock() string {
	return filepath.Join(gitcmd.FindGitDir(r.repositories[0].dir), tree.HeldFile+".in-use")
}

// tryHoldingLock reports whether another session or write-back has the lock of lockHolding. If none has, none can take the
// lock until release is called.
func (r *Result) tryHoldingLock(ctx context.Context) (isInUse bool, release func()) {
	if len(r.repositories) == 0 {
		return false, func() {}
	}
	unlock, err := fsutil.Try(context.WithoutCancel(ctx), r.holdingLock())
	if err != nil {
		return errors.Is(err, fsutil.ErrBusy), func() {}
	}
	return false, func() {
		_ = os.Remove(r.holdingLock()) // it is empty
		unlock()
	}
}

// listIgnored returns what git ignores, by the repositories' prefixes. With holds, it also holds those names in advance.
func (r *Result) listIgnored(ctx context.Context, holds bool) (ignored map[string]tree.NameSet, err error) {
	ignored = map[string]tree.NameSet{}
	for _, repo := range r.repositories {
		ignored[repo.prefix], err = tree.ListIgnored(ctx, repo.dir)
		if err == nil && holds {
			err = tree.ChangeHeld(ctx, repo.dir, ignored[repo.prefix])
		}
		if err != nil {
			return nil, fmt.Errorf("note which files git ignores: %w", err)
		}
	}
	return ignored, nil
}

// nameTest gets a name in a repository. A directory's name ends with a slash.
type nameTest func(r *repository, name string) bool

// updateHeld holds and returns the files that git would add, if they were ignored or held. With holdsIgnored, it also
// holds in advance what git ignores now. It never holds the names in isFromJob, which have the job's own content.
func (r *Result) updateHeld(ctx context.Context, holdsIgnored bool, wasIgnored nameTest, isFromJob map[string]bool) (all []string, _ error) {
	for i := range r.repositories {
		repo := &r.repositories[i]
		held, err := tree.ReadHeld(repo.dir)
		ignored := tree.NameSet{}
		if err == nil && (holdsIgnored || len(held) > 0) {
			ignored, err = tree.ListIgnored(ctx, repo.dir)
		}
		if err != nil {
			return all, err
		}
		untracked, err := tree.ListUntracked(ctx, repo.dir)
		if err != nil {
			return all, err
		}
		next := r.selectStillHeld(ctx, repo, held, ignored, holdsIgnored)
		if holdsIgnored {
			maps.Copy(next, ignored)
		}
		for _, name := range untracked {
			if (!held.Covers(name) && !wasIgnored(repo, name)) || isFromJob[repo.prefix+name] || r.isKnownToJob(repo.prefix+name) {
				continue
			}
			next[name] = true
			all = append(all, repo.prefix+name)
			for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
				next[dir+"/"] = held.Covers(dir+"/") || wasIgnored(repo, dir+"/")
			}
		}
		if err := tree.ChangeHeld(ctx, repo.dir, next); err != nil {
			return all, err
		}
	}
	return all, nil
}

// selectStillHeld decides on the held names that git would not add now. A missing name stays held, since a stash may
// bring the file back. A name that is held only in advance is let go when the last session ends, if git still ignores it.
func (r *Result) selectStillHeld(ctx context.Context, repo *repository, held, ignored tree.NameSet, isInUse bool) tree.NameSet {
	next := tree.NameSet{}
	var missing []string // of the names that are held in advance, each as a file and as a directory
	for entry := range held {
		name, isInAdvance := strings.CutPrefix(entry, "/")
		_, err := r.options.statName(repo.prefix + name)
		next[entry] = err != nil || (!isInAdvance && ignored.Covers(strings.TrimSuffix(name, "/")))
		if err != nil && isInAdvance && !isInUse {
			missing = append(missing, name, name+"/")
		}
	}
	stillIgnored, _ := tree.FindIgnoredByRules(ctx, repo.dir, missing) // after an error, the names stay held
	for name := range stillIgnored {
		next["/"+strings.TrimSuffix(name, "/")] = false
	}
	return next
}

// isKnownToJob reports whether the job has got a file as it is now, and not through --include.
func (r *Result) isKnownToJob(name string) bool {
	return isFileOrLink(r.findSent(name)) && !r.isIncluded(name) && !r.options.mayInclude(name) && !r.isOutdated(name)
}

// BeginSession is called as early as possible for a job that follows edits. Call endSession after Follower.Close.
func (r *Result) BeginSession(ctx context.Context) (endSession func(), err error) {
	r.rules = readRules(r.dir, r.files, r.repositories)
	isInUse, release := r.tryHoldingLock(ctx)
	release()
	unlock, err := r.lockHolding(ctx)
	if err != nil { // .git may be read-only; a delivery that has to hold a name then fails
		return func() {}, nil
	}
	if !isInUse { // otherwise they are held already
		_, err = r.listIgnored(ctx, true)
	}
	if err != nil {
		unlock()
		return nil, err
	}
	return func() {
		unlock()
		isInUse, release := r.tryHoldingLock(ctx)
		defer release()
		if !isInUse { // after an error, all stays held
			_, _ = r.updateHeld(context.WithoutCancel(ctx), false, func(*repository, string) bool { return false }, nil)
		}
	}, nil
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
func (r *Result) holdIgnoredDuring(ctx context.Context, changesRules bool, change func() (map[string]bool, error)) (_ []string, err error) {
	if r.isFollowed && !changesRules { // the session holds all that is ignored
		_, err := change()
		return nil, err
	}
	unlock := func() {}
	if changesRules {
		unlock, err = r.lockHolding(ctx)
	}
	if err != nil {
		return nil, err
	}
	ignored, err := r.listIgnored(ctx, changesRules)
	if err != nil {
		unlock()
		return nil, err
	}
	isFromJob, err := change()
	unlock()
	isInUse, release := r.tryHoldingLock(ctx)
	defer release()
	wasIgnored := func(r *repository, name string) bool { return ignored[r.prefix].Covers(name) }
	held, holdErr := r.updateHeld(context.WithoutCancel(ctx), isInUse, wasIgnored, isFromJob)
	return slices.DeleteFunc(held, func(name string) bool {
		repo := findRepository(r.repositories, name)
		return !wasIgnored(repo, name[len(repo.prefix):])
	}), errors.Join(err, holdErr)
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
