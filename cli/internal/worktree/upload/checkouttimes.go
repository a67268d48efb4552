package upload

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/git/gitcmd"
	"github.com/weirbuild/weir/proto/bundle"
)

// levelCheckoutTimes gives equal times to the files that git has checked out. Their own times only
// say in which order git wrote them, and a worker that kept this order would rebuild every file that
// came after a changed one. Any other file stays newer and older than the same files as before.
// With wholeSecond, the time of most checked-out files is a whole second.
func levelCheckoutTimes(ctx context.Context, repoRoot string, s *bundle.Selection, wholeSecond bool) {
	checkedOutBy := map[string]time.Time{}
	for _, name := range s.Repositories {
		listCheckedOut(ctx, repoRoot, name, checkedOutBy)
	}
	var checkedOut []*bundle.Entry
	var otherTimes []time.Time
	for i := range s.Entries {
		e := &s.Entries[i]
		switch {
		case e.Type == bundle.Dir:
		case e.ModTime.After(checkedOutBy[e.Name]):
			otherTimes = append(otherTimes, e.ModTime)
		default:
			checkedOut = append(checkedOut, e)
		}
	}
	slices.SortFunc(otherTimes, time.Time.Compare)
	// The other files divide the time into periods. The files of a period get the time of its newest.
	slices.SortFunc(checkedOut, func(a, b *bundle.Entry) int { return b.ModTime.Compare(a.ModTime) })
	periods := map[int][]*bundle.Entry{}
	var largest []*bundle.Entry
	for _, e := range checkedOut {
		period, isOnBorder := slices.BinarySearchFunc(otherTimes, e.ModTime, time.Time.Compare)
		if isOnBorder {
			continue
		}
		periods[period] = append(periods[period], e)
		if len(periods[period]) > len(largest) {
			largest = periods[period]
		}
	}
	if wholeSecond && len(largest) > 0 {
		// Other periods keep their files' own times. The worker would have to date a further whole second
		// back, and make could then take stale outputs for up to date.
		moveToWholeSecond(s.Entries, largest)
		return
	}
	for _, files := range periods {
		for _, e := range files {
			e.ModTime = files[0].ModTime
		}
	}
}

// moveToWholeSecond gives the files of a period, of which the first is the newest, one whole second. Older
// files are dated back by a second, so that they stay older.
func moveToWholeSecond(all []bundle.Entry, period []*bundle.Entry) {
	newest := period[0].ModTime
	for i := range all {
		if e := &all[i]; e.Type != bundle.Dir && e.ModTime.Before(newest) {
			e.ModTime = e.ModTime.Add(-time.Second)
		}
	}
	for _, e := range period {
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
