//go:build linux

package docker

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/tree"
)

// BuildKit takes two files with the same size and time for equal, both when it receives a context and when it makes
// a layer. This file chooses times with which that is true. docs/design/docker.md has the reasons for the rules.

const (
	// orderStep separates the times of an upload's files. Tools that hold times as floating-point numbers still see it.
	orderStep = time.Microsecond
	// twinStep separates twins: files that have the same size and would have the same time, but differ in content.
	twinStep = time.Nanosecond
)

// renewFileTimes gives the context's files times that are later than those of all earlier builds and their outputs.
func (r Request) renewFileTimes() error {
	var err error
	if !strings.HasPrefix(r.Dockerfile, r.Context+"/") {
		err = os.Chtimes(r.Dockerfile, time.Time{}, reserveTimes(0))
	}
	if err == nil {
		err = renewTimesBelow(r.Context, r.KeepsOrder)
	}
	if err != nil {
		return fmt.Errorf("set the times of the build context: %w", err)
	}
	return nil
}

func renewTimesBelow(dir string, keepsOrder bool) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := checkNanoseconds(root); err != nil {
		return err
	}
	files, err := listContext(root, keepsOrder)
	if err != nil {
		return err
	}
	if !keepsOrder { // the directories of a new checkout need no new time
		files = slices.DeleteFunc(files, func(f *contextFile) bool { return f.mode.IsDir() })
	}
	if err := separateTwins(root, files); err != nil {
		return err
	}
	newest := reserveTimes(separateByOrder(files))
	return forEachFile(root, files, func(disk *tree.Cursor, f *contextFile) error {
		return disk.SetTime(f.name, newest.Add(-f.age).UnixNano())
	})
}

// checkNanoseconds refuses a file system that rounds times: it would give twins, or two builds, the same time.
func checkNanoseconds(root *os.Root) error {
	odd := time.Unix(0, time.Now().UnixNano()|1)
	if err := root.Chtimes(".", time.Time{}, odd); err != nil {
		return err
	}
	info, err := root.Stat(".")
	if err == nil && !info.ModTime().Equal(odd) {
		return errors.New("the worker's --work-dir rounds file times, so the image could get wrong files: " +
			"move it to a file system that keeps nanoseconds, such as XFS, or ext4 with inodes of 256 bytes")
	}
	return err
}

// appearance is what twins have in common.
type appearance struct {
	kind        fs.FileMode
	size, order int64
}

func (f *contextFile) appearance() appearance { return appearance{f.mode.Type(), f.size, f.order} }

// separateTwins makes each twin older than those before it, so that a layer has the twin that replaces another.
// Older is safer than newer: make then acts only if the twin is a generated file, and far more twins are sources.
func separateTwins(root *os.Root, files []*contextFile) error {
	counts := map[appearance]int{}
	for _, f := range files {
		counts[f.appearance()]++
	}
	candidates := slices.DeleteFunc(slices.Clone(files), func(f *contextFile) bool {
		return f.mode.IsDir() || f.size == 0 || counts[f.appearance()] == 1
	})
	if err := forEachFile(root, candidates, readDigest); err != nil {
		return err
	}
	ages := map[appearance]map[tree.Digest]time.Duration{}
	for _, f := range candidates {
		looks := f.appearance()
		if ages[looks] == nil {
			ages[looks] = map[tree.Digest]time.Duration{}
		}
		if _, ok := ages[looks][f.digest]; !ok {
			ages[looks][f.digest] = time.Duration(len(ages[looks])) * twinStep
		}
		f.age = ages[looks][f.digest]
	}
	return nil
}

func readDigest(disk *tree.Cursor, f *contextFile) error {
	content, _, err := disk.Describe(f.name)
	if errors.Is(err, fs.ErrPermission) { // the engine's program cannot read such a file either
		return nil
	}
	f.digest = content.Digest
	return err
}

// separateByOrder makes each file older than all that have a later order. It returns the greatest age.
func separateByOrder(files []*contextFile) (oldest time.Duration) {
	newestFirst := slices.SortedFunc(slices.Values(files), func(a, b *contextFile) int { return cmp.Compare(b.order, a.order) })
	var added time.Duration
	for i, f := range newestFirst {
		if i > 0 && f.order != newestFirst[i-1].order {
			added = oldest + orderStep
		}
		f.age += added
		oldest = max(oldest, f.age)
	}
	return oldest
}

// reserving lets one build at a time reserve times.
var reserving sync.Mutex

// reserveTimes returns the end of a span of time that no other build of this process gets. The span begins after
// the call and has passed by its return, so a file is neither older than an earlier output nor from the future.
func reserveTimes(span time.Duration) (end time.Time) {
	reserving.Lock()
	defer reserving.Unlock()
	end = time.Now().Add(span + twinStep)
	for time.Now().Before(end) {
		time.Sleep(time.Until(end))
	}
	return end
}
