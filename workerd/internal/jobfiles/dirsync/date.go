package dirsync

import (
	"cmp"
	"context"
	"io/fs"
	"math"
	"os"
	"runtime"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// After an update, a file that has arrived is normally renewed: it gets a time later than all outputs, so that
// make rebuilds what depends on it. Two corrections keep the order of times that the sources have for the user:
//
//   - A file that replaces no other content, and is old for the user, gets an old time among the unchanged
//     sources instead (placeOldFiles). So a renamed file causes no rebuild.
//   - If a renewed file is old for the user, the sources that are newer are renewed too (addFollowers).
//
// If the update has undone changes of the last command, all sources are renewed. In this file, tree.File.Time
// is the time on the user's disk.

// AddSources adds all files to the sources of a job that has started with an empty directory, so that they
// are dated together with its caches.
func (u *Update) AddSources(sources *filetimes.Sources) {
	for i := range u.files {
		sources.Add(describeSource(&u.files[i]))
	}
}

func describeSource(f *tree.File) filetimes.Source {
	s := filetimes.Source{Name: f.Name, Mode: 0o644, Digest: f.Digest[:], Origin: filetimes.Upload, Order: f.Time}
	switch {
	case f.Type == tree.Directory:
		s.Mode = fs.ModeDir
		s.Digest = nil
	case f.Type == tree.Symlink:
		s.Mode = fs.ModeSymlink
	case f.IsExecutable:
		s.Mode = 0o755
	}
	if tree.IsInGit(f.Name) {
		s.Origin = filetimes.Checkout
	}
	return s
}

// arrival is a file or link that needs a new modification time, because the update has written it
// or the user has touched it.
type arrival struct {
	name            string
	isReplacement   bool // it replaces other content, from which outputs may have been built
	isBackUnchanged bool // it returns with the same content and time, after commands that did not have it
	isLateEdit      bool // it had the flag editedInCommand, so the user has not changed it since the last command
}

// isComparedByMake reports whether the order of a file's time matters.
func isComparedByMake(f *tree.File) bool {
	return f.Type == tree.Regular && f.Flags&onlyHere == 0 && !tree.IsInGit(f.Name)
}

// DateChanges sets the times of the files that have arrived in a kept directory. Sources get the
// same order of times that they have for the user, and new content is newer than all outputs (rule 3).
func (u *Update) DateChanges(ctx context.Context, root *os.Root, clockDir string) error {
	isRenewed := map[*tree.File]bool{}
	var movable []*tree.File // files that may be dated older than the outputs
	for _, a := range u.arrivals {
		f := tree.Find(u.files, a.name)
		f.Flags &^= hasOldTime
		isRenewed[f] = true
		if !a.isReplacement && isComparedByMake(f) {
			movable = append(movable, f)
		}
	}
	if u.hasLostChanges || u.renewsAll {
		for i := range u.files {
			if f := &u.files[i]; f.Type != tree.Directory && !tree.IsInGit(f.Name) && f.Flags&onlyHere == 0 {
				isRenewed[f] = true
			}
		}
	} else {
		if err := u.placeOldFiles(root, movable, isRenewed); err != nil {
			return err
		}
		u.explainReturns(isRenewed)
		u.addFollowers(isRenewed)
	}
	return u.renewFiles(ctx, root, clockDir, isRenewed)
}

// placeOldFiles handles the movable files that are older, for the user, than some unchanged source.
// It gives each a time that keeps its order among the unchanged sources, and removes it from
// isRenewed.
func (u *Update) placeOldFiles(root *os.Root, movable []*tree.File, isRenewed map[*tree.File]bool) error {
	if len(movable) == 0 {
		return nil
	}
	// A source that is dated in the future does not show that a file is old.
	var unchanged []*tree.File
	newest := int64(math.MinInt64)
	for i := range u.files {
		f := &u.files[i]
		hasOrdinaryTime := f.Flags&hasOldTime == 0 && f.Time <= u.Ended
		if isComparedByMake(f) && !isRenewed[f] && hasOrdinaryTime {
			unchanged = append(unchanged, f)
			newest = max(newest, f.Time)
		}
	}
	// A file that is newer than a replacement must get a new time along with it.
	for _, a := range u.arrivals {
		if f := tree.Find(u.files, a.name); a.isReplacement && isComparedByMake(f) {
			newest = min(newest, f.Time)
		}
	}
	movable = slices.DeleteFunc(movable, func(f *tree.File) bool { return f.Time >= newest })
	if len(movable) == 0 {
		return nil
	}
	disk := tree.NewCursor(root)
	defer disk.Close()
	marks := make([]filetimes.Mark, len(unchanged))
	for i, f := range unchanged {
		stat, err := disk.Stat(f.Name)
		if err != nil {
			return err
		}
		marks[i] = filetimes.Mark{Order: f.Time, Time: stat.Modified}
	}
	orders := make([]int64, len(movable))
	for i, f := range movable {
		orders[i] = f.Time
	}
	times := filetimes.FindPlaces(marks, orders)
	for _, f := range movable {
		t, hasPlace := times[f.Time]
		if !hasPlace {
			continue
		}
		if err := disk.SetTime(f.Name, t); err != nil {
			return err
		}
		delete(isRenewed, f)
		u.noteRedated(f)
	}
	return nil
}

// explainReturns adds a note about the files that have returned unchanged but get a new time,
// although a local make would treat them as old.
func (u *Update) explainReturns(isRenewed map[*tree.File]bool) {
	var names []string
	for _, a := range u.arrivals {
		f := tree.Find(u.files, a.name)
		if a.isBackUnchanged && isRenewed[f] && isComparedByMake(f) {
			names = append(names, a.name)
		}
	}
	if len(names) > 0 {
		u.addNote("what the last command did not have counts as changed: %s", describeNames(names[0], len(names)))
	}
}

// addFollowers also renews the sources that are newer, for the user, than the oldest renewed file.
// That keeps the user's order. The old file may be generated, and would otherwise look newer than
// its inputs.
func (u *Update) addFollowers(isRenewed map[*tree.File]bool) {
	var oldest *tree.File
	for f := range isRenewed {
		if isComparedByMake(f) && (oldest == nil || compareTimes(f, oldest) < 0) {
			oldest = f
		}
	}
	if oldest == nil {
		return
	}
	const checkoutSpan = int64(time.Second) // a checkout writes its files in no useful order
	var followers []*tree.File
	for i := range u.files {
		if f := &u.files[i]; f.Time > oldest.Time+checkoutSpan && isComparedByMake(f) && !isRenewed[f] {
			followers = append(followers, f)
		}
	}
	// A file that a command has moved only looks new on the user's disk, so such files alone are no
	// reason.
	if !slices.ContainsFunc(followers, func(f *tree.File) bool { return f.Flags&hasOldTime == 0 }) {
		return
	}
	for _, f := range followers {
		isRenewed[f] = true
	}
	if slices.ContainsFunc(u.arrivals, func(a arrival) bool { return a.isLateEdit && a.name == oldest.Name }) {
		return
	}
	u.addNote("%q has changed but has an old time, so the sources that are newer count as changed too: %s",
		oldest.Name, describeNames(followers[0].Name, len(followers)))
}

func compareTimes(a, b *tree.File) int {
	return cmp.Or(cmp.Compare(a.Time, b.Time), tree.CompareNames(a.Name, b.Name))
}

// renewFiles makes files newer than all that the last job has left, in the user's order.
func (u *Update) renewFiles(ctx context.Context, root *os.Root, clockDir string, isRenewed map[*tree.File]bool) error {
	var sources filetimes.Sources
	for f := range isRenewed {
		f.Flags &^= hasOldTime
		u.noteRedated(f)
		sources.Add(describeSource(f))
	}
	sources.LeaveDirs(".")
	// Renewed files may need a later second than the outputs. Python compares only a source's size
	// and whole seconds, and the make of macOS only whole seconds.
	outputs := filetimes.Cache{Newest: u.Ended, NewestOutput: min(u.overwritten, u.Ended)}
	if runtime.GOOS == "darwin" {
		outputs.NewestOutput = u.Ended
	}
	_, err := sources.Date(ctx, root, []filetimes.Cache{outputs}, filetimes.Options{ClockDir: clockDir})
	return err
}

func (u *Update) noteRedated(f *tree.File) {
	f.Stamp = 0
	u.redated = append(u.redated, f)
}
