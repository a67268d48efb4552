package writeback

import (
	"context"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// WriteBackAtPrompt is WriteBack for a job that is still running. It names a skipped file only once in
// a row. Even after an error, taken has the files that are now the same locally and in the job.
func (b *Baseline) WriteBackAtPrompt(ctx context.Context, job uint64, changes *bundle.Reader) (_ *Applied, taken []tree.File, err error) {
	w := b.newWriteBack(job, b.ChooseNewestTime(ctx))
	w.isAtPrompt = true
	err = w.applyAll(ctx, changes)
	taken = w.listTaken(err == nil)
	b.writeBacks = append(b.writeBacks, w.Applied)

	told := b.toldSkips
	b.toldSkips = map[bundle.Skipped]bool{}
	w.Skipped = slices.DeleteFunc(w.Skipped, func(s bundle.Skipped) bool {
		b.toldSkips[s] = true
		return told[s]
	})
	return w.Applied, taken, err
}

// listTaken returns the job's changes that the working tree now has, whether they were written or
// were there already. A removed name has the type tree.Absent. If isComplete is false, the
// write-back may have stopped early.
func (w *writeBack) listTaken(isComplete bool) []tree.File {
	root, err := os.OpenRoot(w.Dir)
	if err != nil {
		return nil
	}
	defer root.Close()
	t := &takenList{disk: tree.NewCursor(root), files: map[string]tree.File{}}
	defer t.disk.Close()
	isSkipped := map[string]bool{}
	isDeleted := map[string]bool{}
	for _, s := range w.Skipped {
		isSkipped[s.Name] = true
	}
	for _, name := range w.Deleted {
		isDeleted[name] = true
	}
	for _, listed := range w.list.GetRemoved() {
		name := string(listed)
		_, isReplaced := w.written[name]
		if w.FindSent(name) == nil || isReplaced {
			continue
		}
		if _, err := t.disk.Stat(name); isDeleted[name] || tree.IsGone(err) {
			t.files[name] = tree.File{Name: name}
		}
	}
	for _, f := range w.staged {
		isWritten := f.change != nil && f.change.IsDone
		if isWritten || (isComplete && !isSkipped[f.Name]) {
			t.addFile(f.File)
		}
	}
	for _, name := range w.list.GetMadeDirs() {
		if isComplete && !isSkipped[string(name)] {
			t.addFile(tree.File{Name: string(name), Type: tree.Directory})
		}
	}
	for name := range w.isTouched {
		t.addFile(*w.FindSent(name))
	}
	return slices.Collect(maps.Values(t.files))
}

type takenList struct {
	disk  *tree.Cursor
	files map[string]tree.File
}

// addFile adds a file, with its modification time on disk, and its parent directories.
func (t *takenList) addFile(f tree.File) {
	// Ignore the error: if the user has already deleted the file, the next edit sends the deletion.
	stat, _ := t.disk.Stat(f.Name)
	f.Time = stat.Modified
	f.Stamp = 0
	t.files[f.Name] = f
	if dir := path.Dir(f.Name); dir != "." && t.files[dir].Type != tree.Directory {
		t.addFile(tree.File{Name: dir, Type: tree.Directory})
	}
}
