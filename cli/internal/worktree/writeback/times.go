package writeback

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// NewestTime is the latest modification time that a write-back gives to a file.
type NewestTime struct {
	time.Time
	isBeforeEdit bool // the time is just before an edit that the job has not seen
	isNow        bool // the time is the current one, and is stale after a long download
}

// ChooseNewestTime returns the current time, or a time just before the earliest edit that the job
// has not seen. Otherwise a local make would assume that the job's files were generated from that
// edit.
func (b *Baseline) ChooseNewestTime(ctx context.Context) NewestTime {
	// Read the clock first, because the listing may miss an edit that is made while it runs.
	beforeListing := time.Now()
	now, err := b.listSuspects(ctx)
	if err != nil {
		return NewestTime{Time: b.StartedAt, isBeforeEdit: true}
	}
	for old, f := range tree.Pair(now.Before, now.Files) {
		// The worker keeps a deleted directory while the command has files in it. The deletions of the
		// user's files in that directory count by themselves.
		isDeletedDir := f == nil && old.Type == tree.Directory
		if !isDeletedDir && !upload.IsUnchanged(old, f) {
			beforeEdit := now.EarliestChangeTime(b.StartedAt).Add(-time.Millisecond)
			return NewestTime{Time: slices.MinFunc([]time.Time{beforeEdit, beforeListing}, time.Time.Compare), isBeforeEdit: true}
		}
	}
	return NewestTime{Time: beforeListing, isNow: true}
}

// dateStagedFiles sets the modification times of the staged files.
func (w *writeBack) dateStagedFiles(ctx context.Context, staged []*stagedFile) error {
	// Choose the times only once: later, the write-back's own changes would look like edits.
	if w.times == nil {
		w.renewNewestTime(ctx)
		w.chooseTimes()
	}
	for _, f := range staged {
		if f.Type != tree.Regular {
			continue
		}
		if err := w.root.Chtimes(f.temp, time.Time{}, w.times[f.Name]); err != nil {
			return fmt.Errorf("write %q: %w", f.Name, err)
		}
	}
	return nil
}

// renewNewestTime chooses the time again after a long download, so that the files are newer than
// anything that the user built from their old content meanwhile. A short download skips the second
// listing: its race is no worse than that of a compiler that runs during a git checkout.
func (w *writeBack) renewNewestTime(ctx context.Context) {
	const longDownload = 500 * time.Millisecond
	if !w.newest.isNow || time.Since(w.newest.Time) < longDownload {
		return
	}
	renewed := w.ChooseNewestTime(ctx)
	// Keep the first time. Staging the files has changed the times of their directories, which are
	// used to date some edits.
	if renewed.isBeforeEdit {
		renewed.Time = w.newest.Time
	}
	w.newest = renewed
}

// chooseTimes chooses local modification times that keep the order of the files' times on the
// worker, because make compares them. A file that was only moved or got a new mode keeps its old
// time, so that its generator still runs.
func (w *writeBack) chooseTimes() {
	onWorker := map[string]int64{}
	for _, f := range w.list.Touched {
		onWorker[string(f.Name)] = f.TimeNs
	}
	for name, e := range w.written {
		onWorker[name] = e.ModTime.UnixNano()
	}
	names := slices.SortedFunc(maps.Keys(onWorker), func(a, b string) int { return cmp.Compare(onWorker[b], onWorker[a]) })
	w.times = map[string]time.Time{}
	w.isBackdated = map[string]bool{}
	t := w.newest.Time
	for i, name := range names {
		if i > 0 && onWorker[name] != onWorker[names[i-1]] {
			t = t.Add(-time.Microsecond)
		}
		w.times[name] = t
		w.isBackdated[name] = w.newest.isBeforeEdit
	}
	for _, f := range w.list.BeforeEdits {
		name := string(f.Name)
		w.times[name] = slices.MinFunc([]time.Time{w.times[name], time.Unix(0, f.TimeNs)}, time.Time.Compare)
		w.isBackdated[name] = true
	}
	for _, f := range w.list.OldFiles {
		old := time.Unix(0, f.TimeNs)
		if old.Before(w.newest.Time) {
			w.times[string(f.Name)] = old
			delete(w.isBackdated, string(f.Name))
		}
	}
}

// ListBackdated returns the written files that were dated before a local edit, because they may
// have been generated from the content before that edit. If they were not, anything that the user
// has since built from their old content wrongly looks up to date.
func (a *Applied) ListBackdated() []string {
	return slices.DeleteFunc(slices.Concat(a.Changed, a.Made), func(name string) bool { return !a.isBackdated[name] })
}

// touchFiles updates the modification times of the files that the job only touched, unless the user
// has changed them meanwhile.
func (w *writeBack) touchFiles(touched []*pb.FileTime) {
	disk := tree.NewCursor(w.root)
	defer disk.Close()
	w.isTouched = map[string]bool{}
	for _, f := range touched {
		name := string(f.Name)
		sent := w.FindSent(name)
		if sent == nil || sent.Type != tree.Regular || !bundle.IsSafeName(name) {
			continue
		}
		stat, err := disk.Stat(name)
		if err != nil || !stat.Mode.IsRegular() || stat.Modified != sent.Time {
			continue
		}
		if err := disk.SetTime(name, w.times[name].UnixNano()); err != nil {
			w.skipName(name, "the command has touched it: "+err.Error())
			continue
		}
		w.isTouched[name] = true
	}
}

// Now returns the NewestTime for a working tree that no person edits.
func Now() NewestTime { return NewestTime{Time: time.Now(), isNow: true} }
