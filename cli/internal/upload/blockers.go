package upload

import (
	"fmt"
	"path"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
)

// A blocker is a removal that has to come before a write, as when a file replaces a directory. It goes early only if
// that write can then be made. Otherwise it waits with the other removals, which spare moved files and needed rules.

// planWrites sets the changes of the staged files that have no blockers, or whose way cannot be cleared. It returns the
// other files, and their blockers.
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
		staged = waiting // a skipped file may be the new name of a blocker, which then stays
	}
}

func (w *writeBack) planWrite(f *stagedFile) (err error) {
	f.change, err = w.planReplacement(f)
	if err != nil {
		return fmt.Errorf("write %q: %w", f.Name, err)
	}
	return nil
}

// findBlockers gives each file the removals within its name, and that of a file above it. Where the file system takes
// two spellings for one name, both count.
func (w *writeBack) findBlockers(staged []*stagedFile) {
	within, files := map[string][]*tree.Change{}, map[string][]*tree.Change{} // by folded names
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

// selectBlockers returns the removals that block some files, in their order.
func (w *writeBack) selectBlockers(files []*stagedFile) []*tree.Change {
	isBlocker := map[*tree.Change]bool{}
	for _, f := range files {
		for _, c := range f.blockers {
			isBlocker[c] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(w.removals), func(c *tree.Change) bool { return !isBlocker[c] })
}

// canClearWay reports whether nothing is left of a file's blockers once some names are gone.
func (w *writeBack) canClearWay(f *stagedFile, mayGo map[string]bool) bool {
	return !slices.ContainsFunc(f.blockers, func(c *tree.Change) bool {
		return !mayGo[c.Name] || (c.Old.Mode.IsDir() && w.hasOtherFiles(c.Name, mayGo))
	})
}
