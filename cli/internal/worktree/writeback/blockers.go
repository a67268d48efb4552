package writeback

import (
	"fmt"
	"path"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
)

// A write-back normally removes files last. A blocker is a removal that must come before a write,
// for example when a file replaces a directory. A blocker is removed early only if the write can
// then succeed. Otherwise it waits with the other removals, which keep moved files and needed
// .gitignore files.

// planWrites plans the write of each staged file that has no blockers, or whose blockers cannot be
// removed. It returns the remaining files in waiting, and the removals that must precede them in
// early.
func (w *writeBack) planWrites(staged []*stagedFile) (waiting []*stagedFile, early []*tree.Change, err error) {
	w.findBlockers(staged)
	for {
		early = w.selectBlockers(staged)
		isBlocker := indexNames(early)
		mayGo := indexNames(w.keepMovedFiles(early))
		w.removals = slices.DeleteFunc(w.removals, func(c *tree.Change) bool { return isBlocker[c.Name] && !mayGo[c.Name] })
		waiting = nil
		for _, f := range staged {
			if len(f.blockers) > 0 && w.canClearWay(f, mayGo) {
				waiting = append(waiting, f)
			} else if err := w.planWrite(f); err != nil {
				return nil, nil, err
			}
		}
		if len(waiting) == len(staged) {
			w.removals = slices.DeleteFunc(w.removals, func(c *tree.Change) bool { return isBlocker[c.Name] })
			return waiting, early, nil
		}
		// Repeat, because a file that was just skipped may be the new name of a moved blocker,
		// which must then stay.
		staged = waiting
	}
}

func (w *writeBack) planWrite(f *stagedFile) (err error) {
	f.change, err = w.planReplacement(f)
	if err != nil {
		return fmt.Errorf("write %q: %w", f.Name, err)
	}
	return nil
}

// findBlockers records each staged file's blockers: the removals at or below its path, and the
// removal of a file that is one of its parents. If the file system treats two spellings as the same
// name, both count.
func (w *writeBack) findBlockers(staged []*stagedFile) {
	within, files := map[string][]*tree.Change{}, map[string][]*tree.Change{} // keyed by tree.FoldName
	for _, c := range w.removals {
		name := tree.FoldName(c.Name)
		if !c.Old.Mode.IsDir() {
			files[name] = append(files[name], c)
		}
		for ; name != "."; name = path.Dir(name) {
			within[name] = append(within[name], c)
		}
	}
	for _, f := range staged {
		w.addBlockers(f, f.Name, within)
		for dir := path.Dir(f.Name); dir != "."; dir = path.Dir(dir) {
			w.addBlockers(f, dir, files)
		}
	}
}

func (w *writeBack) addBlockers(f *stagedFile, name string, byFoldedName map[string][]*tree.Change) {
	blockers := byFoldedName[tree.FoldName(name)]
	if len(blockers) == 0 {
		return
	}
	if _, err := w.root.Lstat(name); !tree.IsGone(err) {
		f.blockers = append(f.blockers, blockers...)
	}
}

// selectBlockers returns the removals that block any of files, in the order of w.removals.
func (w *writeBack) selectBlockers(files []*stagedFile) []*tree.Change {
	isBlocker := map[*tree.Change]bool{}
	for _, f := range files {
		for _, c := range f.blockers {
			isBlocker[c] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(w.removals), func(c *tree.Change) bool { return !isBlocker[c] })
}

// canClearWay reports whether removing the names in mayGo gets rid of all of f's blockers.
func (w *writeBack) canClearWay(f *stagedFile, mayGo map[string]bool) bool {
	return !slices.ContainsFunc(f.blockers, func(c *tree.Change) bool {
		return !mayGo[c.Name] || (c.Old.Mode.IsDir() && w.hasOtherFiles(c.Name, mayGo))
	})
}
