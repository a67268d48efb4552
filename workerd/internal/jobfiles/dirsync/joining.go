package dirsync

import (
	"context"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/layers"
)

// A command that joins others delivers the user's edits only once it has been admitted. Whether they make its
// prepare due must be known earlier, so the worker finds them in that command's upload.

// CopySources returns a record with the sources as they are now, for ListEdits. Later edits do not change it.
func (r *Record) CopySources() *Record {
	return &Record{State: State{Layers: r.Layers}, files: slices.Clone(r.files)}
}

// ListEdits returns the changes that would turn the recorded sources into those of an upload. A written file
// may lack its digest.
func (r *Record) ListEdits(ctx context.Context, upload *layers.Tree) (edits []tree.File, err error) {
	if err := digestSuspects(ctx, r, upload); err != nil {
		return nil, err
	}
	for old, f := range tree.Diff(r.files, upload.Files) {
		switch {
		case old != nil && old.Flags&onlyHere != 0: // rule 4
		case f == nil:
			edits = append(edits, tree.File{Name: old.Name})
		default:
			edits = append(edits, *f)
		}
	}
	return edits, nil
}

// IsPrepareDue reports whether a JobSpec.prepare would have to run after some edits. all is the result of FindChanges.
func (t *Tracker) IsPrepareDue(text string, all *Changes, edits []tree.File) bool {
	dir, _ := jobkind.SplitPrepare(text)
	if !t.IsPrepared(text) || t.PrepareInputs[dir] == nil {
		return true
	}
	inputs := *t.PrepareInputs[dir]
	inputs.noteChangeAtStart(dir, tree.Patch(all.files, edits))
	return len(inputs.Changed) > 0
}
