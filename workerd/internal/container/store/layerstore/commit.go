//go:build linux

package layerstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/internal/container/store/layerdiff"
)

// CacheDraft is what a step has made of a version of a cache.
type CacheDraft struct {
	// Dir is an unmounted overlayfs layer above the version, or a changed copy of the version.
	Dir string
	// IsCopy says that Dir is a copy. Each version of such a cache has a single layer.
	IsCopy bool
	// IsUntouched reports whether a file in Dir is certainly as it was copied. It may be nil.
	IsUntouched func(path string) bool
}

// stackOn returns the layers that show the draft's files, given those of its version.
func (d CacheDraft) stackOn(layers []string) []string {
	if d.IsCopy {
		return []string{d.Dir}
	}
	return slices.Concat([]string{d.Dir}, layers)
}

// Commit keeps or drops a draft of this version, by the rule of container.Store.Cache. It may move
// the draft's directory away.
func (v *CacheVersion) Commit(d CacheDraft) error {
	if err := v.commitDraft(d); err != nil {
		return fmt.Errorf("keep cache %s: %w", v.cache.name, err)
	}
	return nil
}

// Conflict returns a path because of which Commit has dropped the draft's changes, or "".
func (v *CacheVersion) Conflict() string { return v.conflict }

func (v *CacheVersion) commitDraft(d CacheDraft) error {
	c := v.cache
	diff, err := v.findChange(d)
	v.isCommitted = true
	v.hasChanged = diff.Change != layerdiff.Unchanged
	if err != nil || !v.hasChanged {
		return err
	}
	return c.updateNewest(func(newest *CacheVersion) error {
		c.recordUsage(newest)
		switch {
		case newest.history == v.history:
			// The newest version has the same files, but its layers may have been merged.
			return c.publishLayer(nil, d.Dir, d.stackOn(newest.Layers)[1:], diff)
		case diff.Change == layerdiff.Touched:
		case newest.history.changes == v.history.changes:
			// Others have only touched files. Their times are dropped, because they could make an
			// output look newer than a source that this draft has changed.
			return c.publishLayer(nil, d.Dir, d.stackOn(v.Layers)[1:], diff)
		case diff.Change == layerdiff.Rewritten:
			v.conflict = diff.Path
		case newest.history.rewrites != v.history.rewrites:
			v.conflict = newest.history.lastRewritten
		default:
			return v.publishAdditions(d, newest)
		}
		return nil
	})
}

// tooLongPath stands for a conflicting path that the kernel cannot look up.
const tooLongPath = "(a very long path)"

// findChange compares a draft with its version.
func (v *CacheVersion) findChange(d CacheDraft) (layerdiff.Difference, error) {
	if len(v.Layers) == 0 {
		// An empty first version records the root's mode, but must displace no other draft.
		if isEmpty, err := osfile.IsEmptyDir(d.Dir); err != nil || isEmpty {
			return layerdiff.Difference{Change: layerdiff.Touched}, err
		}
	}
	diff, err := layerdiff.Compare(v.Layers, d.stackOn(v.Layers), d.IsUntouched)
	if errors.Is(err, syscall.ENAMETOOLONG) { // The draft cannot be compared, but it can still be the first.
		return layerdiff.Difference{Change: layerdiff.Rewritten, Path: tooLongPath}, nil
	}
	return diff, err
}

// publishAdditions adds a draft's new paths to the newest version, unless one of them differs there.
func (v *CacheVersion) publishAdditions(d CacheDraft, newest *CacheVersion) (err error) {
	c := v.cache
	work, err := c.store.Work()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	additions := filepath.Join(work, "additions")
	hasNewPaths, err := layerdiff.Rebase(v.Layers, d.stackOn(v.Layers), newest.Layers, additions)
	if differs, ok := errors.AsType[*layerdiff.DiffersError](err); ok {
		v.conflict = differs.Path
		return nil
	}
	if errors.Is(err, syscall.ENAMETOOLONG) {
		v.conflict = tooLongPath
		return nil
	}
	if err != nil || !hasNewPaths {
		return err
	}
	// Remove the draft's links now, so that no step sees the files' link counts change.
	if err := os.RemoveAll(d.Dir); err != nil {
		return err
	}
	if !d.IsCopy {
		return c.publishLayer(nil, additions, newest.Layers, layerdiff.Difference{Change: layerdiff.Added})
	}
	whole := filepath.Join(work, "whole")
	layers := slices.Concat([]string{additions}, newest.Layers)
	if err := layerdiff.Merge(layers, len(layers), layers, whole); err != nil { // steps see only copies of such layers
		return err
	}
	return c.publishLayer(nil, whole, nil, layerdiff.Difference{Change: layerdiff.Added})
}
