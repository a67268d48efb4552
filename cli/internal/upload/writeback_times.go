package upload

import (
	"cmp"
	"context"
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
	IsBeforeEdit bool // and so not now
}

// ChooseNewestTime returns now, unless there is an edit that the job has not seen. A local make must not take the
// job's files for generated from that.
func (r *Result) ChooseNewestTime(ctx context.Context) NewestTime {
	beforeListing := time.Now() // which may miss an edit that is made meanwhile
	now, err := r.listSuspects(ctx)
	if err != nil {
		return NewestTime{r.startedAt, true}
	}
	for old, f := range tree.Pair(now.before, now.files) {
		if !isUnchanged(old, f) {
			beforeEdit := now.dateChanges(r.startedAt).Add(-time.Millisecond)
			return NewestTime{slices.MinFunc([]time.Time{beforeEdit, beforeListing}, time.Time.Compare), true}
		}
	}
	return NewestTime{Time: beforeListing}
}

// chooseTimes keeps the order in which the job has left the files, which make compares. A file that was
// only moved or got a new mode stays as old as it was, so that its generator still runs.
func (w *writeBack) chooseTimes(written map[string]bundle.Entry, list *pb.WorkspaceChanges, isBeforeEdit bool) {
	onWorker := map[string]int64{}
	for _, f := range list.Touched {
		onWorker[string(f.Name)] = f.TimeNs
	}
	for name, e := range written {
		onWorker[name] = e.ModTime.UnixNano()
	}
	names := slices.SortedFunc(maps.Keys(onWorker), func(a, b string) int { return cmp.Compare(onWorker[b], onWorker[a]) })
	w.times = map[string]time.Time{}
	w.isBackdated = map[string]bool{}
	t := w.newest
	for i, name := range names {
		if i > 0 && onWorker[name] != onWorker[names[i-1]] {
			t = t.Add(-time.Microsecond)
		}
		w.times[name] = t
		w.isBackdated[name] = isBeforeEdit
	}
	for _, f := range list.BeforeEdits {
		name := string(f.Name)
		w.times[name] = slices.MinFunc([]time.Time{w.times[name], time.Unix(0, f.TimeNs)}, time.Time.Compare)
		w.isBackdated[name] = true
	}
	for _, f := range list.OldFiles {
		old := time.Unix(0, f.TimeNs)
		if old.Before(w.newest) {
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
