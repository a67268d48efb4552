package writeback

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// A write-back sees a moved file as a deletion and a new file. If the new file is skipped, applying
// the deletion would lose the user's data. The functions in this file prevent that.

// applyRemovals deletes the files that the job removed. It is the last step of a write-back,
// because only then is it known whether the new names of moved files were written.
func (w *writeBack) applyRemovals(ctx context.Context) error {
	removals := w.keepNeededRules(w.keepMovedFiles(w.removals))
	// Sort in reverse, so that a directory is removed after its files.
	slices.SortFunc(removals, func(a, b *tree.Change) int { return tree.CompareNames(b.Name, a.Name) })
	// Ignore cancellation, so that an interrupt cannot leave a move half done.
	if err := w.commitChanges(context.WithoutCancel(ctx), removals, nil); err != nil {
		return err
	}
	w.noteRemainingDirs(removals)
	return nil
}

// removeRules deletes removed .gitignore files ahead of the other removals, because git may then
// stop ignoring a file that the job has written.
func (w *writeBack) removeRules(ctx context.Context) error {
	isRemoved := indexNames(w.removals)
	var rules, others []*tree.Change
	for _, c := range w.removals {
		if upload.IsRulesFile(c.Name) && !c.Old.Mode.IsDir() && !isRemoved[path.Dir(c.Name)] {
			rules = append(rules, c)
		} else {
			others = append(others, c)
		}
	}
	w.removals = others
	return w.commitChanges(ctx, rules, nil)
}

func indexNames(changes []*tree.Change) map[string]bool {
	hasName := map[string]bool{}
	for _, c := range changes {
		hasName[c.Name] = true
	}
	return hasName
}

func (w *writeBack) describeIgnoredMove(name string) string {
	return fmt.Sprintf("the command has moved it to %q, which git ignores; move or delete it yourself", w.movedTo[name])
}

// noteRefusedContent records the digest of a file that the write-back refuses, so that
// keepMovedFiles can recognise it as the target of a move. content is nil for a symlink.
func (w *writeBack) noteRefusedContent(name string, content io.Reader) error {
	if content == nil {
		return nil
	}
	digest, _, err := tree.DigestContent(content)
	w.skippedAs[digest] = name
	return err
}

// keepMovedFiles returns removals without the files that the job moved to a name that was skipped.
func (w *writeBack) keepMovedFiles(removals []*tree.Change) (remaining []*tree.Change) {
	isSkipped := map[string]bool{}
	for _, s := range w.Skipped {
		isSkipped[s.Name] = true
	}
	hasArrived := map[tree.Digest]bool{}
	for _, f := range w.staged {
		if isSkipped[f.Name] {
			w.skippedAs[f.Digest] = f.Name
		} else {
			hasArrived[f.Digest] = true
		}
	}
	for _, c := range removals {
		digest := w.FindSent(c.Name).Digest
		hasContent := c.Old.Mode.IsRegular() && c.Old.Size > 0
		if hasContent && w.skippedAs[digest] != "" && !hasArrived[digest] {
			w.skipName(c.Name, fmt.Sprintf("the command has moved it to %q, which was skipped", w.skippedAs[digest]))
		} else {
			remaining = append(remaining, c)
		}
	}
	return remaining
}

// keepNeededRules returns removals without the .gitignore of any directory that the command removed
// but that must stay because it has other files. Without its .gitignore, the next upload would
// include the user's ignored files there, such as a .env.
func (w *writeBack) keepNeededRules(removals []*tree.Change) (remaining []*tree.Change) {
	isRemoved := indexNames(removals)
	for _, c := range removals {
		dir := path.Dir(c.Name)
		if upload.IsRulesFile(c.Name) && isRemoved[dir] && w.hasOtherFiles(dir, isRemoved) {
			w.skipName(c.Name, "the command has moved or deleted its directory, but that stays for other files, such as your ignored ones")
		} else {
			remaining = append(remaining, c)
		}
	}
	return remaining
}

// hasOtherFiles reports whether dir contains anything that is not in isListed. After an error it
// reports true.
func (w *writeBack) hasOtherFiles(dir string, isListed map[string]bool) bool {
	root, err := w.root.OpenRoot(dir)
	if err != nil {
		return true
	}
	defer root.Close()
	err = tree.Walk(root, func(_ tree.Dir, name string, _ tree.Stat) error {
		if !isListed[path.Join(dir, name)] {
			return fs.ErrExist
		}
		return nil
	})
	return err != nil
}

// noteRemainingDirs warns about each directory that could not be removed, unless a skipped file
// inside it already explains why.
func (w *writeBack) noteRemainingDirs(removals []*tree.Change) {
	for _, c := range removals {
		if c.IsDone || !c.Old.Mode.IsDir() {
			continue
		}
		isExplained := slices.ContainsFunc(w.Skipped, func(s bundle.Skipped) bool { return tree.IsWithin(s.Name, c.Name) })
		if !isExplained {
			w.skipName(c.Name, "the command has moved or deleted this directory, but it stays for files that were not sent, such as ignored ones")
		}
	}
}
