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

// contextFile is a file, link or directory of a build context.
type contextFile struct {
	name  string
	kind  tree.Type
	size  int64
	order int64         // its time on disk if the context keeps its order; otherwise 0
	age   time.Duration // how much older than the context's newest file it will be
}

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
	files, err := listContext(root, keepsOrder)
	if err != nil {
		return err
	}
	disk := tree.NewCursor(root)
	defer disk.Close()
	if err := separateTwins(disk, files); err != nil {
		return err
	}
	newest := reserveTimes(separateByOrder(files))
	for _, f := range files {
		if err := disk.SetTime(f.name, newest.Add(-f.age).UnixNano()); err != nil {
			return err
		}
	}
	return nil
}

// listContext lists what needs a new time, in the order of names. The directories of a new checkout need none.
func listContext(root *os.Root, keepsOrder bool) (files []*contextFile, err error) {
	err = tree.Walk(root, func(_ tree.Dir, name string, stat tree.Stat) error {
		if name == "." || (stat.Mode.IsDir() && !keepsOrder) {
			return nil
		}
		f := &contextFile{name: name, kind: tree.TypeOf(stat.Mode), size: stat.Size}
		if keepsOrder {
			f.order = stat.Modified
		}
		files = append(files, f)
		return nil
	})
	return files, err
}

// separateTwins makes each twin older than those before it, so that a layer has the twin that replaces another.
// Older is safer than newer: make then acts only if the twin is a generated file, and far more twins are sources.
func separateTwins(disk *tree.Cursor, files []*contextFile) error {
	type appearance struct {
		kind        tree.Type
		size, order int64
	}
	counts := map[appearance]int{}
	for _, f := range files {
		counts[appearance{f.kind, f.size, f.order}]++
	}
	ages := map[appearance]map[tree.Digest]time.Duration{}
	for _, f := range files {
		looks := appearance{f.kind, f.size, f.order}
		if f.kind == tree.Directory || counts[looks] == 1 {
			continue
		}
		content, _, err := disk.Describe(f.name)
		if err != nil && !errors.Is(err, fs.ErrPermission) { // the engine's program cannot read such a file either
			return err
		}
		if ages[looks] == nil {
			ages[looks] = map[tree.Digest]time.Duration{}
		}
		if _, ok := ages[looks][content.Digest]; !ok {
			ages[looks][content.Digest] = time.Duration(len(ages[looks])) * twinStep
		}
		f.age = ages[looks][content.Digest]
	}
	return nil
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
