//go:build linux

package docker

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/tree"
)

// lastFileTime is the last result of nextFileTime.
var lastFileTime atomic.Int64

// nextFileTime returns the present in nanoseconds, but never the same twice in a row, even if the clock is coarse.
// It follows a clock that is set back, since files from the future mislead make.
func nextFileTime() int64 {
	for {
		last := lastFileTime.Load()
		now := time.Now().UnixNano()
		if now != last && lastFileTime.CompareAndSwap(last, now) {
			return now
		}
	}
}

// hasOtherNames is the flag of a file with hard links.
const hasOtherNames = 1

// selectContext returns the regular files below a directory of a checkout. dirModes is a digest of the directories
// there that have another mode than in a checkout.
func selectContext(all []tree.File, dir string) (files []tree.File, dirModes string) {
	var unusual strings.Builder
	for _, f := range all {
		switch {
		case !tree.IsWithin(f.Name, dir):
		case f.Type == tree.Regular:
			files = append(files, f)
		case f.Type == tree.Directory && f.OnDisk.Mode != fs.ModeDir|0o755:
			fmt.Fprintf(&unusual, "%q %s\n", f.Name, f.OnDisk.Mode)
		}
	}
	return files, digestOf(unusual.String())
}

// digestFiles reads the files that have no digest yet.
func digestFiles(root *os.Root, files []tree.File) error {
	return forEachFile(root, files, func(disk *tree.Cursor, f *tree.File) error {
		if f.Digest != (tree.Digest{}) {
			return nil
		}
		described, _, err := disk.Describe(f.Name)
		f.Digest = described.Digest
		return err
	})
}

// setFileTimes gives files their times unless they have them, and reports whether the file system keeps them to the
// nanosecond.
func setFileTimes(root *os.Root, files []tree.File) (isExact bool, err error) {
	err = forEachFile(root, files, func(disk *tree.Cursor, f *tree.File) error {
		if f.Time == f.OnDisk.Modified {
			return nil
		}
		return disk.SetTime(f.Name, f.Time)
	})
	if err != nil {
		return false, err
	}
	err = forEachFile(root, files, func(disk *tree.Cursor, f *tree.File) error { // only now, since a file may have two names
		if f.Time == f.OnDisk.Modified {
			return nil
		}
		stat, err := disk.Stat(f.Name)
		f.Stamp, f.OnDisk = stat.Stamp(), stat.Attributes()
		return err
	})
	return !slices.ContainsFunc(files, func(f tree.File) bool { return f.Time != f.OnDisk.Modified }), err
}

// forEachFile calls visit for each file, from several goroutines.
func forEachFile(root *os.Root, files []tree.File, visit func(*tree.Cursor, *tree.File) error) error {
	const filesInPart, maxWorkers = 500, 8
	var workers errgroup.Group
	workers.SetLimit(min(runtime.GOMAXPROCS(0), maxWorkers))
	for part := range slices.Chunk(files, filesInPart) {
		workers.Go(func() error {
			disk := tree.NewCursor(root)
			defer disk.Close()
			for i := range part {
				if err := visit(disk, &part[i]); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return workers.Wait()
}

// chooseNewTimes gives all files the time now. Files that keep their order move together, until the newest has it.
func chooseNewTimes(files []tree.File, now int64, keepsOrder bool) {
	var newest int64
	for i := range files {
		if !keepsOrder {
			files[i].Time = 0
		}
		newest = max(newest, files[i].Time)
	}
	for i := range files {
		files[i].Time += now - newest
	}
}

// restoreTimes gives unchanged files the times that they have in last, and returns how many. With keepsOrder, any
// two files then compare as they do with their new times. If a new time that remains would not be later than
// newest, it changes nothing and returns false.
func restoreTimes(files, last []tree.File, newest int64, keepsOrder bool) (restored int, ok bool) {
	var all []fileTimes
	for old, f := range tree.Pair(last, files) {
		switch {
		case f == nil:
		case old != nil && f.HasSameContent(old) && f.Flags&hasOtherNames == 0:
			all = append(all, fileTimes{f, old.Time})
		default:
			all = append(all, fileTimes{f, 0})
		}
	}
	if keepsOrder {
		renewFromFirstChange(all)
	}
	if slices.ContainsFunc(all, func(f fileTimes) bool { return f.old == 0 && f.Time <= newest }) {
		return 0, false
	}
	for _, f := range all {
		if f.old != 0 {
			f.Time = f.old
			restored++
		}
	}
	return restored, true
}

// fileTimes is a file with its new time, and the old one that it may keep instead.
type fileTimes struct {
	*tree.File
	old int64 // 0: none
}

// renewFromFirstChange leaves their old times only to the oldest files, as far as these are unchanged and in the same
// order as before. Old times are never later than the new times of the same files, so the rest stays newer.
func renewFromFirstChange(all []fileTimes) {
	slices.SortFunc(all, func(a, b fileTimes) int { return cmp.Compare(a.Time, b.Time) })
	first := 0 // of the files with the same new time as all[i]
	for i, f := range all {
		before := all[max(i-1, 0)]
		if f.Time != before.Time {
			first = i
		}
		if f.old == 0 || f.old > f.Time || !isSameStep(f.Time-before.Time, f.old-before.old) {
			for j := first; j < len(all); j++ {
				all[j].old = 0
			}
			return
		}
	}
}

// isSameStep reports whether an old difference between two files' times says all that the new one does, also to
// tools that see only whole seconds.
func isSameStep(newStep, oldStep int64) bool {
	const second = int64(time.Second)
	return cmp.Compare(newStep, 0) == cmp.Compare(oldStep, 0) && (newStep < second || oldStep >= second)
}
