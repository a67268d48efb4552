package upload

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// NewestTime is the latest time that a file gets from a write-back.
type NewestTime struct {
	time.Time
	isBeforeEdit bool // and so not now
	isNow        bool // and so out of date after a long download
}

// ChooseNewestTime returns now, unless there is an edit that the job has not seen. A local make must not take the
// job's files for generated from that.
func (r *Result) ChooseNewestTime(ctx context.Context) NewestTime {
	beforeListing := time.Now() // which may miss an edit that is made meanwhile
	now, err := r.listSuspects(ctx)
	if err != nil {
		return NewestTime{Time: r.startedAt, isBeforeEdit: true}
	}
	for old, f := range tree.Pair(now.before, now.files) {
		if !isUnchanged(old, f) {
			beforeEdit := now.dateChanges(r.startedAt).Add(-time.Millisecond)
			return NewestTime{Time: slices.MinFunc([]time.Time{beforeEdit, beforeListing}, time.Time.Compare), isBeforeEdit: true}
		}
	}
	return NewestTime{Time: beforeListing, isNow: true}
}

// dateStagedFiles gives the downloaded files their times.
func (w *writeBack) dateStagedFiles(ctx context.Context, staged []*stagedFile) error {
	if w.times == nil { // later, the write-back's own changes would look like edits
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

// renewNewestTime makes the files newer than what the user has built from their old content during a long download.
// A short one does not pay for a second listing: a compiler that runs during a checkout has a race as long.
func (w *writeBack) renewNewestTime(ctx context.Context) {
	const longDownload = 500 * time.Millisecond
	if !w.newest.isNow || time.Since(w.newest.Time) < longDownload {
		return
	}
	renewed := w.ChooseNewestTime(ctx)
	if renewed.isBeforeEdit { // the staged files have changed the times of directories, by which some edits are dated
		renewed.Time = w.newest.Time
	}
	w.newest = renewed
}

// chooseTimes keeps the order in which the job has left the files, which make compares. A file that was
// only moved or got a new mode stays as old as it was, so that its generator still runs.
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

// ListBackdated returns the written files that are dated before an edit, since they may be generated from what that has
// replaced. If they are not, what the user has built since from their old content wrongly looks up to date.
func (a *Applied) ListBackdated() []string {
	return slices.DeleteFunc(slices.Concat(a.Changed, a.Made), func(name string) bool { return !a.isBackdated[name] })
}

// touchFiles gives their times to the files that the job has only touched, unless the user has changed them meanwhile.
func (w *writeBack) touchFiles(touched []*pb.FileTime) {
	disk := tree.NewCursor(w.root)
	defer disk.Close()
	w.isTouched = map[string]bool{}
	for _, f := range touched {
		name := string(f.Name)
		sent := w.findSent(name)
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
