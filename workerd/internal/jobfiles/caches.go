package jobfiles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
)

// Caches are the caches that a job is using. The caller must close them. A nil Caches has none.
type Caches struct {
	Mounts []Mount // for the container; the other caches are plain directories of the job

	attempt *Attempt
	place   Place
	open    []openCache
}

// Mount is a directory of the host that belongs at a path in the container.
type Mount struct{ Source, Target string }

type openCache struct {
	cachePath
	copy *cacheCopy
}

// unusableError says why a job runs without one of its caches.
type unusableError struct{ error }

// OpenCaches puts the job's caches in their places, and logs where each came from. Files that the checkout
// or the image has there stay, and replace those of the cache.
func (a *Attempt) OpenCaches(ctx context.Context, place Place, log io.Writer) (*Caches, error) {
	if a == nil || len(a.grant.Spec.GetCaches()) == 0 {
		return nil, nil
	}
	var paths []cachePath
	for _, text := range a.grant.Spec.Caches {
		p, err := a.resolveCachePath(text, place)
		if err != nil {
			return nil, err
		}
		paths = append(paths, p)
	}
	c := &Caches{attempt: a, place: place}
	for i, p := range paths {
		if outer := findOuterPath(paths, i, place.ignoresCase()); outer != "" {
			writeLine(log, "Cache %s: part of the cache %s", p.text, outer)
			continue
		}
		origin, err := c.openOne(ctx, p)
		if unusable, ok := errors.AsType[unusableError](err); ok {
			origin, err = "not used: "+unusable.Error(), nil
		}
		if err != nil {
			c.Close(nil, io.Discard)
			return nil, fmt.Errorf("prepare the cache %s: %w", p.text, err)
		}
		writeLine(log, "Cache %s: %s%s", p.text, origin, a.manager.saver.describeRefusal(a.ownKey(p.name)))
	}
	return c, nil
}

// findOuterPath returns another cache that contains paths[i], or "".
func findOuterPath(paths []cachePath, i int, ignoreCase bool) string {
	for j, outer := range paths {
		inside, around := paths[i].path, outer.path
		if ignoreCase {
			inside, around = strings.ToUpper(inside), strings.ToUpper(around)
		}
		if isWithin(inside, around) && (around != inside || j < i) {
			return outer.text
		}
	}
	return ""
}

func (c *Caches) openOne(ctx context.Context, p cachePath) (origin string, err error) {
	if p.isMount {
		return c.openMounted(ctx, p)
	}
	parent, err := holdDir(c.place.Tree.Root, path.Dir(p.path), &c.place)
	if err != nil {
		return "", unusableError{err}
	}
	defer parent.close()
	target := parent.path() + "/" + path.Base(p.path)
	_, err = os.Lstat(target)
	exists := err == nil
	if exists && !isDir(target) {
		return "", unusableError{fmt.Errorf("it is %w", errNotDirectory)}
	}
	own, origin, err := c.attempt.obtainCopy(ctx, p.name, c.place.Owner, c.uid())
	if err != nil {
		return "", unusableError{err}
	}
	if err := reownTree(own.treeDir(), c.place.Owner); err != nil {
		return "", c.addCopy(p, own, unusableError{err})
	}
	if exists {
		err = keepExisting(own, func(aside string) error {
			return errors.Join(allowChanges(target), parent.moveOut(path.Base(p.path), aside))
		})
	}
	if err == nil {
		if err = parent.moveIn(own.treeDir(), path.Base(p.path)); err != nil && !exists {
			err = unusableError{err}
		}
	}
	return origin, c.addCopy(p, own, err)
}

func (c *Caches) uid() int {
	if c.place.Owner == nil {
		return os.Geteuid()
	}
	return cmp.Or(c.place.JobUID, c.place.Owner.UID)
}

// addCopy records a copy for Close, or discards it after an error, which it returns.
func (c *Caches) addCopy(p cachePath, own *cacheCopy, err error) error {
	if err != nil {
		c.attempt.manager.store.discardCopies(own)
		return err
	}
	c.open = append(c.open, openCache{p, own})
	return nil
}

// keepExisting lays files over a copy. bring must create the directory that has them.
func keepExisting(c *cacheCopy, bring func(dir string) error) error {
	aside := filepath.Join(c.dir, "existing")
	if err := bring(aside); err != nil {
		return unusableError{err}
	}
	if !isDir(aside) { // another job of the same user can have replaced it
		return unusableError{fmt.Errorf("it is %w", errNotDirectory)}
	}
	if err := moveEntries(aside, c.treeDir()); err != nil {
		return err
	}
	return owndir.RemoveAll(aside)
}

// obtainCopy returns a copy of a cache for this attempt alone, as warm as possible, and says where it is from.
func (a *Attempt) obtainCopy(ctx context.Context, name string, owner *bundle.Owner, uid int) (*cacheCopy, string, error) {
	m, key := a.manager, a.ownKey(name)
	m.saver.awaitOverdueSave(ctx, key)
	if c := m.store.takeCopy(key, uid); c != nil {
		c, origin := a.refreshCopy(ctx, c, owner)
		return c, origin, nil
	}
	isBusy := m.store.hasCache(key.id())
	c, err := m.store.newCopy(key, uid)
	if err != nil {
		return nil, "", err
	}
	if err := makeDir(c.treeDir(), owner); err != nil {
		m.store.discardCopies(c)
		return nil, "", err
	}
	readable := a.readKey(name)
	origin, err := a.fillCache(ctx, cacheFill{name: name, dir: c.treeDir(), owner: owner, isShared: a.sharesCaches(), filled: &c.Filled,
		readable: func(ctx context.Context, read readFunc) error {
			return m.store.readCopy(ctx, func(other *cacheCopy) bool { return other.Key == readable && other.UID == uid }, read)
		}})
	if err == nil {
		err = allowChanges(c.treeDir())
	}
	if err != nil {
		m.store.discardCopies(c)
		return nil, "", err
	}
	if isBusy {
		origin += "; another job is using this worker's copy"
	}
	return c, origin, nil
}

// Close takes the caches back, once none of the job's processes is left. outcome is nil if the program did
// not end by itself. The caches are then dropped, as after a signal or a full disk, since they may be half
// written.
func (c *Caches) Close(outcome *pb.Outcome, log io.Writer) {
	if c == nil {
		return
	}
	a, store := c.attempt, c.attempt.manager.store
	succeeded := outcome.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED
	code := outcome.GetExitCode()
	wasKilled := outcome.GetSignal() != "" || slices.Contains([]int32{128 + 9, 128 + 15}, code) // as shells report it
	isIntact := succeeded || outcome.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && !wasKilled && diskspace.Full(store.dir) == ""
	for _, open := range c.open {
		own := open.copy
		if !isIntact {
			store.discardCopies(own)
			continue
		}
		if succeeded {
			own.Filled = a.grant.Proof.GetLease()
		}
		err := c.takeBack(open)
		isSaved := err == nil && succeeded && a.sharesCaches()
		if isSaved {
			if over := a.checkLimits(own.treeDir()); over != nil {
				isSaved = false
				writeLine(log, "\nCache %s: kept on this worker, but not saved for others: its files %s", open.text, strings.TrimPrefix(over.Error(), "they "))
			}
		}
		if err == nil {
			err = store.putCopy(own)
		}
		if err != nil {
			writeLine(log, "\nCache %s: not kept: %v", open.text, err)
			store.discardCopies(own)
			continue
		}
		a.mu.Lock()
		a.leftCache = own.Key.id()
		a.mu.Unlock()
		if isSaved {
			a.planSave(open.name, func(ctx context.Context, read readFunc) error {
				return store.readCopy(ctx, func(other *cacheCopy) bool { return other == own }, read)
			})
		}
	}
	c.open = nil
}

// checkLimits returns an error if a directory is over the pool's limits. Other faults are left to the saver.
func (a *Attempt) checkLimits(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil
	}
	defer root.Close()
	_, err = bundle.All(root, a.limits())
	if _, isOver := errors.AsType[*bundle.LimitError](err); !isOver {
		return nil
	}
	return a.explainLimit(err)
}

// takeBack moves the directory that is now at a cache's path into its copy.
func (c *Caches) takeBack(open openCache) error {
	if open.isMount {
		return nil
	}
	dir, err := holdDir(c.place.Tree.Root, open.path, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New("the job has removed it")
	}
	if err != nil {
		return err
	}
	allowed := allowChanges(dir.path())
	dir.close() // Windows moves no open directory
	parent, err := holdDir(c.place.Tree.Root, path.Dir(open.path), nil)
	if err != nil {
		return err
	}
	defer parent.close()
	err = errors.Join(allowChanges(parent.path()), allowed, parent.moveOut(path.Base(open.path), open.copy.treeDir()))
	if err == nil && !isDir(open.copy.treeDir()) { // another job of the same user can have replaced it
		return fmt.Errorf("it is %w", errNotDirectory)
	}
	return err
}
