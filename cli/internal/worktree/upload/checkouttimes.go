package upload

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/proto/bundle"
)

// period is a time in which git has checked files out, and in which no other file was written. The times are
// those of its oldest and its newest file, in nanoseconds.
type period struct {
	Oldest int64 `json:"oldest"`
	Newest int64 `json:"newest"`
}

// levelCheckoutTimes gives equal times to the files that git has checked out. Their own times only
// say in which order git wrote them, and a worker that kept this order would rebuild every file that
// came after a changed one. Any other file stays newer and older than the same files as before.
func (o *Options) levelCheckoutTimes(ctx context.Context, s *bundle.Selection) {
	find := func() []period { return findPeriods(ctx, o.Dir, s) }
	var periods []period
	if o.CIJob != "" && !o.IsDryRun {
		periods = FindWorkspace(o.Dir).recallPeriods(ctx, o.CIJob, find)
	} else {
		periods = find()
	}
	files := groupByPeriod(s.Entries, periods)
	if o.IsBuildContext && len(periods) > 0 {
		// Other periods keep their files' own times. The worker would have to date a further whole second
		// back, and make could then take stale outputs for up to date.
		largest := slices.MaxFunc(periods, func(a, b period) int {
			return cmp.Or(cmp.Compare(len(files[a]), len(files[b])), cmp.Compare(a.Newest, b.Newest))
		})
		moveToWholeSecond(s.Entries, files[largest], time.Unix(0, largest.Newest))
		return
	}
	for p, entries := range files {
		for _, e := range entries {
			e.ModTime = time.Unix(0, p.Newest)
		}
	}
}

// findPeriods returns the periods of a checkout, oldest first. The files that git has not checked out divide them.
func findPeriods(ctx context.Context, repoRoot string, s *bundle.Selection) []period {
	checkedOutBy := map[string]time.Time{}
	for _, name := range s.Repositories {
		listCheckedOut(ctx, repoRoot, name, checkedOutBy)
	}
	var checkedOut, otherTimes []int64
	for i := range s.Entries {
		e := &s.Entries[i]
		switch {
		case e.Type == bundle.Dir:
		case e.ModTime.After(checkedOutBy[e.Name]):
			otherTimes = append(otherTimes, e.ModTime.UnixNano())
		default:
			checkedOut = append(checkedOut, e.ModTime.UnixNano())
		}
	}
	slices.Sort(otherTimes)
	slices.Sort(checkedOut)
	periods := []period{}
	lastPosition := -1
	for _, t := range checkedOut {
		switch position, isOnBorder := slices.BinarySearch(otherTimes, t); {
		case isOnBorder:
		case position == lastPosition:
			periods[len(periods)-1].Newest = t
		default:
			periods = append(periods, period{Oldest: t, Newest: t})
			lastPosition = position
		}
	}
	return periods
}

// groupByPeriod returns the files whose times are in each of the sorted periods.
func groupByPeriod(entries []bundle.Entry, periods []period) map[period][]*bundle.Entry {
	files := map[period][]*bundle.Entry{}
	for i := range entries {
		e := &entries[i]
		t := e.ModTime.UnixNano()
		next, _ := slices.BinarySearchFunc(periods, t, func(p period, t int64) int { return cmp.Compare(p.Newest, t) })
		if e.Type != bundle.Dir && next < len(periods) && periods[next].Oldest <= t {
			files[periods[next]] = append(files[periods[next]], e)
		}
	}
	return files
}

// moveToWholeSecond gives the files of a period one whole second. Older files are dated back by a second, so that they
// stay older.
func moveToWholeSecond(all []bundle.Entry, inPeriod []*bundle.Entry, newest time.Time) {
	for i := range all {
		if e := &all[i]; e.Type != bundle.Dir && e.ModTime.Before(newest) {
			e.ModTime = e.ModTime.Add(-time.Second)
		}
	}
	for _, e := range inPeriod {
		e.ModTime = newest.Truncate(time.Second)
	}
}

// listCheckedOut adds the names of the files that match a repository's index, each with the time of
// the index. git may compare only whole seconds, but a file that is newer than the index was touched
// after the checkout. If git fails, no name is added, and the build is merely slower.
func listCheckedOut(ctx context.Context, repoRoot, repository string, names map[string]time.Time) {
	dir := filepath.Join(repoRoot, filepath.FromSlash(repository))
	prefix := strings.TrimPrefix(repository+"/", "/")
	index, err := os.Stat(filepath.Join(gitcmd.FindGitDir(dir), "index"))
	if err != nil {
		return
	}
	tracked, err := gitcmd.Run(ctx, dir, nil, "ls-files", "-z")
	if err != nil {
		return
	}
	// A runner may give the checkout to another user, so owners and inodes must not count.
	changed, err := gitcmd.Run(ctx, dir, nil, "-c", "core.checkStat=minimal", "diff-files", "-z", "--name-only", "--ignore-submodules")
	if err != nil {
		return
	}
	for name := range strings.SplitSeq(tracked, "\x00") {
		names[prefix+name] = index.ModTime()
	}
	for name := range strings.SplitSeq(changed, "\x00") {
		delete(names, prefix+name)
	}
}
