//go:build linux

package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/tree"
)

// Before each build with BuildKit, the context's files get new times, so that make takes no earlier output for up to date:
//
//  1. The files of a commit get one time. It is a whole second, for which BuildKit compares the contents of files.
//  2. The files of an upload keep their order. Equal times stay equal, and whole seconds stay whole.
//  3. A build waits at most a second for these times to pass. If they need more room, the oldest files are dated back.
//
// docs/design/docker.md has the reasons.

const (
	maxClockWait = time.Second
	// timeStep separates different times. It is large enough for tools that hold times as floating-point numbers.
	timeStep = time.Microsecond
)

// fileOrder is a file's place in the order of times. Files with equal orders get equal times.
type fileOrder struct {
	isAdded bool  // the worker has added the file to an upload; such a file may be an output, so it is older
	time    int64 // the file's time where it came from, in nanoseconds
	twin    int   // see separateTwins; a higher number is older
}

func compareOrders(a, b fileOrder) int {
	switch {
	case a.isAdded == b.isAdded:
		return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(b.twin, a.twin))
	case a.isAdded:
		return -1
	}
	return 1
}

func (o fileOrder) isWholeSecond() bool { return o.time%int64(time.Second) == 0 }

// renewFileTimes sets the times of the files of the context dir, and waits until none is in the future.
// comparesContents means that the engine tells files apart by their contents if their times are whole seconds.
func renewFileTimes(ctx context.Context, dir string, files []contextFile, comparesContents bool) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("set the times of the build context: %w", err)
		}
	}()
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	isRounded, err := roundsTimes(root)
	if err != nil {
		return err
	}
	needsWholeSecond := fileOrder.isWholeSecond
	switch {
	case isRounded:
		for i := range files {
			files[i].order.time -= files[i].order.time % int64(time.Second)
		}
	case !comparesContents:
		// Such an engine even takes a whole second for equal to every time within that second.
		needsWholeSecond = func(fileOrder) bool { return false }
		if err := separateTwins(root, files); err != nil {
			return err
		}
	}
	times, newest := chooseTimes(files, time.Now(), needsWholeSecond)
	err = forEachFile(root, files, func(disk *tree.Cursor, f *contextFile) error {
		return disk.SetTime(f.name, times[f.order].UnixNano())
	})
	if err == nil && retry.Sleep(ctx, min(time.Until(newest), maxClockWait)) != nil {
		return context.Cause(ctx)
	}
	return err
}

// roundsTimes reports whether the file system of root cannot store a timeStep, like ext4 with inodes of 128 bytes.
func roundsTimes(root *os.Root) (bool, error) {
	probe := time.Now().Truncate(time.Second).Add(timeStep)
	if err := root.Chtimes(".", time.Time{}, probe); err != nil {
		return false, err
	}
	info, err := root.Stat(".")
	return err == nil && !info.ModTime().Equal(probe), err
}

// chooseTimes returns a time for each order of the files, and the newest of those times.
func chooseTimes(
	files []contextFile,
	now time.Time,
	needsWholeSecond func(fileOrder) bool,
) (times map[fileOrder]time.Time, newest time.Time) {
	orders := make([]fileOrder, len(files))
	for i, f := range files {
		orders[i] = f.order
	}
	slices.SortFunc(orders, compareOrders)
	orders = slices.Compact(orders)

	// Find out how much room all times need after now.
	var room time.Duration
	for _, order := range orders {
		if needsWholeSecond(order) {
			room = now.Add(room).Truncate(time.Second).Add(time.Second).Sub(now)
		} else {
			room += timeStep
		}
	}
	times = map[fileOrder]time.Time{}
	newest = now
	next := now.Add(min(room, maxClockWait))
	for _, order := range slices.Backward(orders) {
		if needsWholeSecond(order) {
			next = next.Truncate(time.Second)
		}
		if next.After(newest) {
			newest = next
		}
		times[order] = next
		next = next.Add(-timeStep)
	}
	return times, newest
}

// separateTwins gives different orders to twins: files that have the same size and order, but different
// contents. A storage driver that never compares contents, such as zfs, would leave a file out of the image when it
// replaces its twin. The first content by name keeps its order, and each further content is older. Older is safer
// than newer: make then reacts only if the twin is a generated file, and far more twins are sources.
func separateTwins(root *os.Root, files []contextFile) error {
	type appearance struct {
		kind  fs.FileMode
		size  int64
		order fileOrder
	}
	appearanceOf := func(f contextFile) appearance { return appearance{f.mode.Type(), f.size, f.order} }
	counts := map[appearance]int{}
	for _, f := range files {
		counts[appearanceOf(f)]++
	}
	err := forEachFile(root, files, func(disk *tree.Cursor, f *contextFile) error {
		if f.mode.IsDir() || counts[appearanceOf(*f)] == 1 {
			return nil
		}
		content, _, err := disk.Describe(f.name)
		if errors.Is(err, fs.ErrPermission) { // the engine's program cannot read such a file either
			return nil
		}
		f.digest = content.Digest
		return err
	})
	numbers := map[appearance]map[tree.Digest]int{}
	for i, f := range files {
		twins := numbers[appearanceOf(f)]
		if twins == nil {
			twins = map[tree.Digest]int{}
			numbers[appearanceOf(f)] = twins
		}
		if _, ok := twins[f.digest]; !ok {
			twins[f.digest] = len(twins)
		}
		files[i].order.twin = twins[f.digest]
	}
	return err
}
