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
func levelCheckoutTimes(ctx context.Context, repoRoot string, s *bundle.Selection) {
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
	newestInPeriod := map[int]time.Time{}
	for _, e := range checkedOut {
		period, isOnBorder := slices.BinarySearchFunc(otherTimes, e.ModTime, time.Time.Compare)
		if isOnBorder {
			continue
		}
		if newestInPeriod[period].IsZero() {
			newestInPeriod[period] = e.ModTime
		}
		e.ModTime = newestInPeriod[period]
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
