//go:build linux

package engine

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"
)

// Prune removes up to n results that were last used before the given time, the least recently used
// first. It keeps results that others are based on, or that a build uses. It returns how many it
// removed.
func (e *Engine) Prune(ctx context.Context, before time.Time, n int) (int, error) {
	for removed := range n {
		if ctx.Err() != nil {
			return removed, context.Cause(ctx)
		}
		if isRemoved, err := e.pruneOldest(before, e.store.Delete); !isRemoved {
			return removed, err
		}
	}
	return n, nil
}

// pruneOldest removes the result that Prune would remove first, and reports whether it has succeeded.
func (e *Engine) pruneOldest(before time.Time, deleteTree func(id string) error) (isRemoved bool, err error) {
	e.mu.Lock()
	oldest := e.index.leaves.findOldest(before)
	if oldest == nil {
		e.mu.Unlock()
		return false, nil
	}
	finish, err := e.beginRemoval(oldest.id, deleteTree)
	e.mu.Unlock()
	if err == nil {
		err = finish()
	}
	if err != nil {
		return false, err
	}
	e.metrics.pruned.Inc()
	return true, nil
}

// PruneUntil removes results, then caches, until enough returns true. It keeps those that are in
// use, or were last used at or after the time before. It returns how many results and caches it
// removed.
func (e *Engine) PruneUntil(ctx context.Context, enough func() bool, before time.Time) (removed int, err error) {
	for !enough() {
		n, err := e.Prune(ctx, before, 1)
		removed += n
		if err != nil {
			return removed, err
		}
		if n > 0 {
			continue
		}
		dropped, err := e.store.DropCache(before)
		if err != nil || !dropped {
			return removed, err
		}
		removed++
		e.metrics.pruned.Inc()
	}
	return removed, nil
}

var errResultInUse = errors.New("a build is using it: try again when the build has ended")

// Delete removes a result and all results that are based on it. None may be in use.
func (e *Engine) Delete(id string) error {
	e.mu.Lock()
	var doomed []string
	e.collectDescendants(id, &doomed)
	for _, d := range doomed {
		if e.index.entries[d].pins > 0 {
			e.mu.Unlock()
			return fmt.Errorf("delete result %s: %w", d, errResultInUse)
		}
	}
	var finish []func() error
	var all error
	for _, d := range doomed {
		f, err := e.beginRemoval(d, e.store.Delete)
		if err != nil {
			all = err
			break
		}
		finish = append(finish, f)
	}
	e.mu.Unlock()
	for _, f := range finish {
		all = errors.Join(all, f())
	}
	return all
}

// collectDescendants appends all results that are based on a result, and then that result.
func (e *Engine) collectDescendants(id string, into *[]string) {
	if e.index.entries[id] == nil {
		return
	}
	for child, x := range e.index.entries {
		if slices.Contains(x.listParents(), id) {
			e.collectDescendants(child, into)
		}
	}
	*into = append(*into, id)
}

// beginRemoval takes a result out of the index. The caller must call finish without the lock to remove
// its tree and log; until then nobody can make the result again.
func (e *Engine) beginRemoval(id string, deleteTree func(id string) error) (finish func() error, err error) {
	if err := e.index.removeResult(id); err != nil {
		return nil, err
	}
	f := &flight{done: make(chan struct{})}
	e.flights[id] = f
	return func() error {
		err := deleteTree(id)
		if logErr := os.Remove(e.index.logPath(id)); !errors.Is(logErr, fs.ErrNotExist) {
			err = errors.Join(err, logErr)
		}
		e.mu.Lock()
		delete(e.flights, id)
		e.mu.Unlock()
		close(f.done)
		return err
	}, nil
}
