package filetimes

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/tree"
)

// Cache is what dating needs to know of one of a job's caches. None of its times may be in the future.
type Cache struct {
	Record Record
	// NewestOutput is the latest time of a file that a tool may compare with those of sources. If it is 0,
	// there is none, and the cache makes no source count as changed.
	NewestOutput int64
	Newest       int64 // of all its files
	// MayHaveStamps means that it may say that a generator has run, which rewrote sources. If one of those
	// is as it was before, all sources count as changed, so that the generator runs again.
	MayHaveStamps bool
}

// Options are the options of Date.
type Options struct {
	ClockDir string // see Now
	// Age is how much older than the present the sources must be, even if the job has to wait for it.
	Age time.Duration
}

// Changes says how many of a job's files and links count as changed.
type Changes struct {
	New, All int
	Why      string // if a single file has made all count
}

// Date sets the times of the sources in the checkout at root. It waits up to a second, and for Options.Age,
// if a cache was written just now.
func (s *Sources) Date(ctx context.Context, root *os.Root, caches []Cache, o Options) (Changes, error) {
	if s.IsEmpty() {
		return Changes{}, nil
	}
	s.computeIDs()
	all := slices.SortedFunc(maps.Values(s.byName), compareOrder)
	earliest, wholeSecond := restoreTimes(all, caches)
	changes := Changes{Why: s.findReasonToRenewAll(all, caches)}
	for _, f := range all {
		f.isNew = f.isNew || changes.Why != ""
	}
	s.followNewLinks(root, all)
	s.joinHardLinks(all)
	keepUploadOrder(all)
	var fresh []*source
	for _, f := range all {
		if f.isNew {
			fresh = append(fresh, f)
			if !f.Mode.IsDir() { // most jobs touch some directory, and need not wait for that
				earliest = max(earliest, wholeSecond)
			}
		} else {
			earliest = max(earliest, f.time+minStep)
		}
		if !f.Mode.IsDir() && !tree.IsInGit(f.Name) {
			changes.All++
			if f.isNew || f.isMoved {
				changes.New++
			}
		}
	}
	if err := chooseNewTimes(ctx, fresh, earliest, o); err != nil {
		return changes, err
	}
	err := s.forEachOnDisk(root, func(dir tree.Dir, base string, f *source) (err error) {
		if err = dir.SetTime(base, f.time); err == nil {
			f.stat, err = dir.Stat(base)
		}
		return err
	})
	if err == nil && slices.ContainsFunc(all, func(f *source) bool { return f.SameFile != "" }) {
		err = s.forEachOnDisk(root, func(dir tree.Dir, base string, f *source) (err error) {
			if f.stat.Links > 1 { // it has changed again under its other names
				f.stat, err = dir.Stat(base)
			}
			return err
		})
	}
	s.isDated = err == nil
	return changes, err
}

// findReasonToRenewAll says why unchanged sources must not get their times back, or returns "".
func (s *Sources) findReasonToRenewAll(all []*source, caches []Cache) string {
	for _, c := range caches {
		for _, f := range all {
			if !f.isNew || c.NewestOutput == 0 || len(c.Record) == 0 || tree.IsInGit(f.Name) {
				continue
			}
			if e, _ := c.Record.findEntry(f.id); c.MayHaveStamps && e.fate == rewritten {
				return fmt.Sprintf("the last build rewrote %q", f.Name)
			}
			if f.isInputFile() && s.mayBeOutput(f, c.Record) { // which make would build again without a cache
				return fmt.Sprintf("the input %q may be an output of theirs", f.Name)
			}
		}
	}
	return ""
}

// mayBeOutput reports whether the last build has written to an input's path or, if it had no such input, to
// the nearest directory that it had.
func (s *Sources) mayBeOutput(input *source, last Record) bool {
	for f := input; f != nil; f = s.byName[path.Dir(f.Name)] { // the directories of a cache are missing
		if e, found := last.findEntry(f.pathID()); found || f.Name == "." {
			return !found || e.fate >= touched
		}
	}
	return true
}

// joinHardLinks gives the names of one file its latest time.
func (s *Sources) joinHardLinks(all []*source) {
	for range 2 { // to the first name, and from there to the others
		for _, f := range all {
			if first := s.byName[f.SameFile]; first != nil {
				first.isNew, first.time = first.isNew || f.isNew, max(first.time, f.time)
				f.isNew, f.time = first.isNew, first.time
			}
		}
	}
}

func compareOrder(a, b *source) int {
	return cmp.Or(cmp.Compare(a.Origin, b.Origin), cmp.Compare(a.Order, b.Order))
}

// nextSecond returns the beginning of the second after t. Some tools see only whole seconds, such as
// Python, and the make of macOS.
func nextSecond(t int64) int64 { return (t/second + 1) * second }

// restoreTimes gives each source the latest time that a record has for it, if that is safe for the
// caches that were built from something else. Otherwise the source is new, and the results are the
// earliest time for it: newer than all caches, and in a later second than all outputs.
func restoreTimes(all []*source, caches []Cache) (earliest, wholeSecond int64) {
	var deciding []Cache
	for _, c := range caches {
		earliest = max(earliest, c.Newest+minStep)
		if c.NewestOutput != 0 {
			c.NewestOutput = nextSecond(max(c.NewestOutput, c.Record.Newest()))
			deciding, wholeSecond = append(deciding, c), max(wholeSecond, c.NewestOutput)
		}
	}
	// Then any record does, and keeps the times that Go's test cache remembers. But inputs may be outputs,
	// which have to stay older than the sources.
	if i := slices.IndexFunc(caches, func(c Cache) bool { return len(c.Record) > 0 }); len(deciding) == 0 && i >= 0 && all[0].Origin != Input {
		deciding = caches[i : i+1]
	}
	for _, f := range all {
		var needed int64
		for _, c := range deciding {
			if e, found := c.Record.findEntry(f.id); found && e.fate < touched {
				f.time, f.lastFate = max(f.time, e.time), max(f.lastFate, e.fate)
			} else {
				needed, f.lastFate = max(needed, c.NewestOutput), max(f.lastFate, e.fate)
			}
		}
		f.isNew = f.time == 0 || f.time < needed
	}
	return earliest, wholeSecond
}

// followNewLinks renews what a changed link leads to, since tools look at the time of its target.
func (s *Sources) followNewLinks(root *os.Root, all []*source) {
	isNewLink := func(f *source) bool { return f.isNew && f.Mode&fs.ModeSymlink != 0 }
	if !slices.ContainsFunc(all, func(f *source) bool { return !f.isNew }) {
		return
	}
	var links []*source
	for _, f := range all {
		if isNewLink(f) {
			links = append(links, f)
		}
	}
	for i := 0; i < len(links); i++ {
		if target := s.byName[resolveLinks(root, links[i].Name)]; target != nil {
			s.visitTree(target, func(f *source) {
				wasNew := f.isNew
				f.isNew = true
				if !wasNew && isNewLink(f) {
					links = append(links, f)
				}
			})
		}
	}
}

// resolveLinks returns the name in root that a name leads to, or "" if it leads out or in a circle.
func resolveLinks(root *os.Root, name string) string {
	const maxLinks = 40
	resolved, rest := ".", strings.Split(name, "/")
	for links := 0; len(rest) > 0; {
		next := path.Join(resolved, rest[0])
		target, err := root.Readlink(next)
		rest = rest[1:]
		if err != nil {
			resolved = next
			continue
		}
		links++
		if links > maxLinks || path.IsAbs(target) {
			return ""
		}
		rest = append(strings.Split(filepath.ToSlash(target), "/"), rest...)
	}
	return resolved
}

// burstGap separates the groups of uploaded files whose order says something. Files that were written
// without such a pause are from one checkout, which wrote them by name.
const burstGap = second

// keepUploadOrder makes an unchanged file of an upload newer than those that the user changed before
// it. Otherwise a generated file that is out of date on the user's machine could look up to date here.
func keepUploadOrder(all []*source) {
	const allNew = math.MaxInt64
	var floor, newest int64 // of the earlier bursts; of the earlier files
	var last *source
	isAfterRewritten := false
	for _, f := range all {
		if f.Origin != Upload || f.Mode.IsDir() {
			continue
		}
		if last != nil {
			beginsBurst := f.Order-last.Order > burstGap
			followsRewritten := isAfterRewritten && f.Order > last.Order
			if beginsBurst || followsRewritten {
				floor = newest
			}
		}
		last = f
		switch {
		case floor == allNew:
			f.isNew = true
		case !f.isNew:
			f.isMoved = f.time <= floor
			f.time = max(f.time, floor+minStep)
			if f.lastFate != displaced {
				newest = max(newest, f.time)
			}
		case f.lastFate != touched: // the last job has shown that its content is up to date
			newest = allNew
			isAfterRewritten = isAfterRewritten || f.lastFate >= removed
		}
	}
}

// minStep is a difference of times that all modern file systems keep.
const minStep = int64(time.Microsecond)

// maxAge limits how far back new times are spread.
const maxAge = int64(time.Hour)

// chooseNewTimes gives sorted sources times from earliest on, up to the present. Where there is room, they
// are a second old, since git and ccache distrust a file from the present second, and what was a second
// apart stays so.
func chooseNewTimes(ctx context.Context, fresh []*source, earliest int64, o Options) error {
	if len(fresh) == 0 {
		return nil
	}
	for i := 1; i < len(fresh); i++ {
		if compareOrder(fresh[i-1], fresh[i]) != 0 {
			earliest += minStep // for the last one
		}
	}
	t, err := AwaitTime(ctx, o.ClockDir, earliest+int64(o.Age))
	if err != nil {
		return err
	}
	room := min(t-earliest, maxAge)
	for i, f := range slices.Backward(fresh) {
		switch isLast := i == len(fresh)-1; {
		case !isLast && compareOrder(f, fresh[i+1]) == 0:
		case room >= second && (isLast || f.Origin != fresh[i+1].Origin || fresh[i+1].Order-f.Order >= second):
			t, room = t-second, room-second
		case !isLast:
			t -= minStep
		}
		f.time = t
	}
	return nil
}

// MoveBack returns a function that moves those times that are near or after now into the past, and keeps
// the order of all. times are those that it will be asked about.
func MoveBack(times []int64, now int64) func(int64) int64 {
	times = slices.Compact(slices.Sorted(slices.Values(times)))
	limit := now - 2*second
	first, _ := slices.BinarySearch(times, limit+1)
	step := min(minStep, second/int64(len(times)-first+1))
	return func(t int64) int64 {
		if t <= limit {
			return t
		}
		i, _ := slices.BinarySearch(times, t)
		return limit + int64(i-first+1)*step
	}
}
