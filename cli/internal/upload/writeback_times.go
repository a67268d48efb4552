package upload

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
)

// chooseTimes keeps the order in which the job has left the files, which make compares. A file that was
// only moved or got a new mode stays as old as it was, so that its generator still runs.
func (w *writeBack) chooseTimes(written map[string]bundle.Entry, list *pb.WorkspaceChanges) {
	onWorker := map[string]int64{}
	for _, f := range list.Touched {
		onWorker[string(f.Name)] = f.TimeNs
	}
	for name, e := range written {
		onWorker[name] = e.ModTime.UnixNano()
	}
	names := slices.SortedFunc(maps.Keys(onWorker), func(a, b string) int { return cmp.Compare(onWorker[b], onWorker[a]) })
	w.times = map[string]time.Time{}
	t := w.newest
	for i, name := range names {
		if i > 0 && onWorker[name] != onWorker[names[i-1]] {
			t = t.Add(-time.Microsecond)
		}
		w.times[name] = t
	}
	for _, f := range list.OldFiles {
		old := time.Unix(0, f.TimeNs)
		if old.Before(w.newest) {
			w.times[string(f.Name)] = old
		}
	}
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
