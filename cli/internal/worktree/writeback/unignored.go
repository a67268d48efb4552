package writeback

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

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// A write-back, or a change of ignore rules during a live session, must never cause the upload of a
// file that git ignored until then. weir therefore "holds" such a file: it lists the name in
// tree.StillIgnoredFile, and uploads skip it. Sessions and write-backs hold all ignored names in advance,
// and the last of them to end releases the names that git still ignores. weir holds names, not
// contents: a copied or renamed file is a new file, as it is for git.
//
// In a tree.NameSet of changes, true holds an entry, and false releases it.

// takeSessionLock takes a shared lock, which shows that this session or write-back needs the ignored
// names to stay held.
func (b *Baseline) takeSessionLock(ctx context.Context) (unlock func(), err error) {
	if len(b.Repositories()) == 0 {
		return func() {}, nil
	}
	return osfile.Lock(ctx, b.sessionLock(), osfile.Shared, func() error { return nil })
}

func (b *Baseline) sessionLock() string {
	return filepath.Join(gitcmd.FindGitDir(b.Repositories()[0].Dir), tree.StillIgnoredFile+".in-use")
}

// trySessionLock reports whether another session or write-back has the session lock. If not, it keeps
// them from taking the lock until endProbe is called.
func (b *Baseline) trySessionLock(ctx context.Context) (hasOtherSession bool, endProbe func()) {
	if len(b.Repositories()) == 0 {
		return false, func() {}
	}
	unlock, err := osfile.Try(context.WithoutCancel(ctx), b.sessionLock())
	if err != nil {
		return errors.Is(err, osfile.ErrBusy), func() {}
	}
	return false, func() {
		_ = os.Remove(b.sessionLock()) // the lock file has no data
		unlock()
	}
}

// listIgnored returns the names that git ignores, keyed by repository prefix. With holdsInAdvance, it also
// holds those names in advance, so that uploads skip them if the rules change.
func (b *Baseline) listIgnored(ctx context.Context, holdsInAdvance bool) (ignored map[string]tree.NameSet, err error) {
	ignored = map[string]tree.NameSet{}
	for _, repo := range b.Repositories() {
		ignored[repo.Prefix], err = tree.ListIgnored(ctx, repo.Dir)
		if err == nil && holdsInAdvance {
			err = tree.ChangeStillIgnored(ctx, repo.Dir, ignored[repo.Prefix])
		}
		if err != nil {
			return nil, fmt.Errorf("note which files git ignores: %w", err)
		}
	}
	return ignored, nil
}

// NameTest is a predicate on a name relative to a repository. A directory's name ends with a slash.
type NameTest func(r *gitexport.Repository, name string) bool

// updateHeld holds back from uploads the untracked files that git no longer ignores but that were
// ignored or held before, and returns their names. With holdsInAdvance, it also holds in advance what
// git ignores now. It never holds the names in isFromJob, whose content came from the job.
func (b *Baseline) updateHeld(
	ctx context.Context,
	holdsInAdvance bool,
	wasIgnored NameTest,
	isFromJob map[string]bool,
) (all []string, _ error) {
	for i := range b.Repositories() {
		repo := &b.Repositories()[i]
		held, err := tree.ReadStillIgnored(repo.Dir)
		ignored := tree.NameSet{}
		if err == nil && (holdsInAdvance || len(held) > 0) {
			ignored, err = tree.ListIgnored(ctx, repo.Dir)
		}
		if err != nil {
			return all, err
		}
		untracked, err := tree.ListUntracked(ctx, repo.Dir)
		if err != nil {
			return all, err
		}
		next := b.selectStillHeld(ctx, repo, held, ignored, holdsInAdvance)
		if holdsInAdvance {
			maps.Copy(next, ignored)
		}
		for _, name := range untracked {
			wasLeftOut := held.Covers(name) || wasIgnored(repo, name)
			if !wasLeftOut || isFromJob[repo.Prefix+name] || b.isKnownToJob(repo.Prefix+name) {
				continue
			}
			next[tree.HeldFile(name)] = true
			all = append(all, repo.Prefix+name)
			for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
				next[tree.HeldDir(dir)] = held.Covers(dir+"/") || wasIgnored(repo, dir+"/")
			}
		}
		if err := tree.ChangeStillIgnored(ctx, repo.Dir, next); err != nil {
			return all, err
		}
	}
	return all, nil
}

// HoldUnignored updates the held names during a live session, after the ignore rules have changed.
func (b *Baseline) HoldUnignored(ctx context.Context, wasIgnored NameTest) error {
	_, err := b.updateHeld(ctx, true, wasIgnored, nil)
	return err
}

// selectStillHeld decides which held names stay held, among those that git does not list as
// untracked. A name whose file is missing stays held, because a stash may bring the file back. A
// name that is held only in advance is released when the last session ends, if git still ignores
// it.
func (b *Baseline) selectStillHeld(ctx context.Context, repo *gitexport.Repository, held, ignored tree.NameSet, holdsInAdvance bool) tree.NameSet {
	next := tree.NameSet{}
	// missing lists the names held in advance whose files are gone, each both as a file and as a
	// directory.
	var missing []string
	for entry := range held {
		name := entry.Name()
		_, err := b.Options.StatName(repo.Prefix + name)
		next[entry] = err != nil || (!entry.IsInAdvance() && ignored.Covers(name))
		if err != nil && entry.IsInAdvance() && !holdsInAdvance {
			missing = append(missing, name, name+"/")
		}
	}
	ignoredByRules, _ := tree.FindIgnoredByRules(ctx, repo.Dir, missing) // after an error, the names stay held
	for name := range ignoredByRules {
		next[tree.HeldInAdvance(strings.TrimSuffix(name, "/"))] = false
	}
	return next
}

// isKnownToJob reports whether the job already has the current version of a file, other than
// through --include.
func (b *Baseline) isKnownToJob(name string) bool {
	if !upload.IsFileOrLink(b.FindSent(name)) {
		return false
	}
	isIncluded := b.IsIncluded(name) || b.Options.MayInclude(name)
	return !isIncluded && !b.IsOutdated(name)
}

// HoldIgnored holds all ignored names for a live session, so that a change of rules cannot cause
// their upload.
func (b *Baseline) HoldIgnored(ctx context.Context) (endSession func(), err error) {
	hasOtherSession, endProbe := b.trySessionLock(ctx)
	endProbe()
	unlock, err := b.takeSessionLock(ctx)
	// .git may be read-only. Continue, and let a delivery fail if it later has to hold a name.
	if err != nil {
		return func() {}, nil
	}
	if !hasOtherSession { // otherwise another session holds the names already
		_, err = b.listIgnored(ctx, true)
	}
	if err != nil {
		unlock()
		return nil, err
	}
	return func() {
		unlock()
		hasOtherSession, endProbe := b.trySessionLock(ctx)
		defer endProbe()
		// The last session releases the names. After an error they all stay held.
		if !hasOtherSession {
			_, _ = b.updateHeld(context.WithoutCancel(ctx), false, func(*gitexport.Repository, string) bool { return false }, nil)
		}
	}, nil
}

// applyHoldingIgnored calls applyByRules, and holds back from uploads the user's files that git
// stops ignoring as a result.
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

// HoldIgnoredDuring calls unpack, which downloads some of a job's files. If git stops ignoring any
// of the user's files as a result, it holds them back from uploads, and returns their names.
func (b *Baseline) HoldIgnoredDuring(ctx context.Context, entries []bundle.Entry, unpack func() error) (unignored []string, err error) {
	if !slices.ContainsFunc(entries, func(e bundle.Entry) bool { return mayHaveRules(e.Name) }) {
		return nil, unpack()
	}
	return b.holdIgnoredDuring(ctx, true, func() (map[string]bool, error) { return nil, unpack() })
}

func mayHaveRules(name string) bool { return tree.FoldName(path.Base(name)) == ".gitignore" }

// holdIgnoredDuring calls change, and then holds and returns the user's files that git has stopped
// ignoring. change returns the files that now have the job's content, which need not be held.
// holdsInAdvance must be set if change may alter the ignore rules.
func (b *Baseline) holdIgnoredDuring(
	ctx context.Context,
	holdsInAdvance bool,
	change func() (map[string]bool, error),
) (_ []string, err error) {
	if b.isFollowed && !holdsInAdvance { // the live session already holds all ignored names
		_, err := change()
		return nil, err
	}
	unlock := func() {}
	if holdsInAdvance {
		unlock, err = b.takeSessionLock(ctx)
	}
	if err != nil {
		return nil, err
	}
	ignored, err := b.listIgnored(ctx, holdsInAdvance)
	if err != nil {
		unlock()
		return nil, err
	}
	isFromJob, err := change()
	unlock()
	hasOtherSession, endProbe := b.trySessionLock(ctx)
	defer endProbe()
	wasIgnored := func(repo *gitexport.Repository, name string) bool { return ignored[repo.Prefix].Covers(name) }
	held, holdErr := b.updateHeld(context.WithoutCancel(ctx), hasOtherSession, wasIgnored, isFromJob)
	return slices.DeleteFunc(held, func(name string) bool {
		repo := gitexport.FindRepository(b.Repositories(), name)
		return !wasIgnored(repo, name[len(repo.Prefix):])
	}), errors.Join(err, holdErr)
}

// listArrivals returns the local files that now have the job's content. They need not be held back,
// because the job already knows that content.
func (w *writeBack) listArrivals(isComplete bool) map[string]bool {
	hasArrived := map[string]bool{}
	for _, f := range w.staged {
		hasArrived[f.Name] = isComplete // includes files that already had the job's content
	}
	for _, s := range w.Skipped {
		delete(hasArrived, s.Name)
	}
	for _, name := range slices.Concat(w.Made, w.Changed) {
		hasArrived[name] = true
	}
	return hasArrived
}
