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

// period lists the times at which git has checked files out while no other file was written, in nanoseconds, oldest first.
// A range would not do: a later step may bring another file whose time is in between.
type period []int64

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
	groups := groupByPeriod(s.Entries, periods)
	if o.IsBuildContext && len(groups) > 0 {
		// Other periods keep their files' own times. The worker would have to date a further whole second
		// back, and make could then take stale outputs for up to date.
		moveToWholeSecond(s.Entries, slices.MaxFunc(groups, func(a, b group) int {
			return cmp.Or(cmp.Compare(len(a.files), len(b.files)), a.newest.Compare(b.newest))
		}))
		return
	}
	for _, g := range groups {
		for _, e := range g.files {
			e.ModTime = g.newest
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
	for _, t := range slices.Compact(checkedOut) {
		switch position, isOnBorder := slices.BinarySearch(otherTimes, t); {
		case isOnBorder:
		case position == lastPosition:
			periods[len(periods)-1] = append(periods[len(periods)-1], t)
		default:
			periods = append(periods, period{t})
			lastPosition = position
		}
	}
	return periods
}

// group holds the files that have one of a period's times.
type group struct {
	files  []*bundle.Entry
	newest time.Time // the period's last time
}

func groupByPeriod(entries []bundle.Entry, periods []period) []group {
	groups := make([]group, len(periods))
	groupAt := map[int64]*group{}
	for i, times := range periods {
		for _, t := range times {
			groupAt[t] = &groups[i]
			groups[i].newest = time.Unix(0, t)
		}
	}
	for i := range entries {
		e := &entries[i]
		if g := groupAt[e.ModTime.UnixNano()]; g != nil && e.Type != bundle.Dir {
			g.files = append(g.files, e)
		}
	}
	return groups
}

// moveToWholeSecond gives the files of a group one whole second. Older files are dated back by a second, so that they
// stay older.
func moveToWholeSecond(all []bundle.Entry, g group) {
	for i := range all {
		if e := &all[i]; e.Type != bundle.Dir && e.ModTime.Before(g.newest) {
			e.ModTime = e.ModTime.Add(-time.Second)
		}
	}
	for _, e := range g.files {
		e.ModTime = g.newest.Truncate(time.Second)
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
