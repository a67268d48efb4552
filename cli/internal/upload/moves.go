package upload

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// A move comes back as a deletion and a new file. If the new file does not arrive, the deletion alone would lose it.

// keepMovedFiles returns the removals that remain without those of files whose new names the tree has not got.
func (w *writeBack) keepMovedFiles(ctx context.Context, removals []*tree.Change, staged []*stagedFile) ([]*tree.Change, error) {
	if len(removals) == 0 || len(staged) == 0 {
		return removals, nil
	}
	isSkipped := map[string]bool{}
	for _, s := range w.Skipped {
		isSkipped[s.Name] = true
	}
	hasArrived, skippedAs := map[tree.Digest]bool{}, map[tree.Digest]string{}
	for _, f := range staged {
		if isSkipped[f.Name] {
			skippedAs[f.Digest] = f.Name
		} else {
			hasArrived[f.Digest] = true
		}
	}
	ignoredAs, err := w.findIgnoredDestinations(ctx, removals, staged)
	if err != nil {
		return nil, err
	}
	var remaining []*tree.Change
	for _, c := range removals {
		digest := w.findSent(c.Name).Digest
		switch {
		case ignoredAs[c.Name] != "":
			w.skipName(c.Name, fmt.Sprintf("the command seems to have moved it to %q, which git ignores; move or delete it yourself", ignoredAs[c.Name]))
		case skippedAs[digest] != "" && !hasArrived[digest] && c.Old.Size > 0:
			w.skipName(c.Name, fmt.Sprintf("the command has moved it to %q, which was skipped", skippedAs[digest]))
		default:
			remaining = append(remaining, c)
		}
	}
	return remaining, nil
}

// findIgnoredDestinations returns the new names of the files that have moved with their directory to where git
// ignores them. A worker takes such a file for an output, and reports only the deletion.
func (w *writeBack) findIgnoredDestinations(ctx context.Context, removals []*tree.Change, staged []*stagedFile) (map[string]string, error) {
	movedDirs := w.findMovedDirs(removals, staged)
	oldNames := map[string]string{}
	for _, c := range removals {
		dir := path.Dir(c.Name)
		for dir != "." && movedDirs[dir] == "" {
			dir = path.Dir(dir)
		}
		if dir != "." && !c.Old.Mode.IsDir() {
			oldNames[path.Join(movedDirs[dir], c.Name[len(dir):])] = c.Name
		}
	}
	for _, f := range staged {
		delete(oldNames, f.Name)
	}
	isIgnored, err := w.findIgnored(ctx, slices.Sorted(maps.Keys(oldNames)))
	ignoredAs := map[string]string{}
	for newName, oldName := range oldNames {
		if isIgnored[newName] {
			ignoredAs[oldName] = newName
		}
	}
	return ignoredAs, err
}

// findMovedDirs returns the new name of each removed directory from which a file has come back in another one.
func (w *writeBack) findMovedDirs(removals []*tree.Change, staged []*stagedFile) map[string]string {
	type identity struct {
		base   string
		digest tree.Digest
	}
	oldNames, isRemovedDir := map[identity]string{}, map[string]bool{}
	for _, c := range removals {
		if c.Old.Mode.IsDir() {
			isRemovedDir[c.Name] = true
		} else {
			oldNames[identity{path.Base(c.Name), w.findSent(c.Name).Digest}] = c.Name
		}
	}
	movedDirs := map[string]string{}
	for _, f := range staged {
		from, to := oldNames[identity{path.Base(f.Name), f.Digest}], f.Name
		for path.Base(from) == path.Base(to) && isRemovedDir[path.Dir(from)] {
			from, to = path.Dir(from), path.Dir(to)
			movedDirs[from] = to
		}
	}
	return movedDirs
}

// noteRemainingDirs tells of the directories that could not be removed, unless it is known what keeps them.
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
