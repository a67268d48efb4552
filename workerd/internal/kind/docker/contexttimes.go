//go:build linux

package docker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/tree"
)

// BuildKit assumes that two files with the same size and modification time have the same content. If they do not,
// the image gets the wrong file. So before each build, the worker sets the times of the context's files by four rules:
//
//  1. All times lie in a span that no other build of the worker gets, and that is later than all earlier outputs (contextclock.go).
//  2. The files of a commit get one time, so that make does not regenerate a committed file.
//  3. The files of an upload keep the order of their times, so that make does what it does on the user's machine.
//  4. Twins get different times. Twins are files that differ in content, but have the same size, and would get the
//     same time from rules 2 and 3. Most engines do not need this rule if the times are whole seconds.
//
// Rules 2 to 4 give each file an age: how long before the end of the span its time is. docs/design/docker.md has the reasons.

// renewFileTimes sets the times of the context's files and of the Dockerfile, and returns the clock that it has used.
func (r Request) renewFileTimes(ctx context.Context, log io.Writer) (clock fileClock, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("set the times of the build context: %w", err)
		}
	}()
	root, err := os.OpenRoot(r.Context)
	if err != nil {
		return clock, err
	}
	defer root.Close()
	clock, err = probeClock(root)
	if err != nil {
		return clock, err
	}
	files, err := r.listContext(root)
	if err != nil {
		return clock, err
	}
	if !r.KeepsOrder { // the directories of a new checkout need no new time
		files = slices.DeleteFunc(slices.Clone(files), func(f *contextFile) bool { return f.mode.IsDir() })
	}
	for _, f := range files {
		f.order -= f.order % int64(clock.twinStep) // the clock cannot keep a finer order
		f.age = 0                                  // reset the age from an earlier try of the build
	}
	if clock == nanosecondClock || !r.comparesContents {
		if err := separateTwins(root, files, clock.twinStep); err != nil {
			return clock, err
		}
	}
	span := separateByOrder(files, clock.orderStep)
	if err := clock.explainWait(span, log); err != nil {
		return clock, err
	}
	newest, err := clock.reserve(ctx, span)
	if err != nil {
		return clock, err
	}
	err = forEachFile(root, files, func(disk *tree.Cursor, f *contextFile) error {
		return disk.SetTime(f.name, newest.Add(-f.age).UnixNano())
	})
	if err != nil || strings.HasPrefix(r.Dockerfile, r.Context+"/") {
		return clock, err
	}
	return clock, os.Chtimes(r.Dockerfile, time.Time{}, newest)
}

// appearance is the key by which twins are found: files with different content but the same type,
// size and time.
type appearance struct {
	kind        fs.FileMode
	size, order int64
}

func (f *contextFile) appearance() appearance { return appearance{f.mode.Type(), f.size, f.order} }

// separateTwins gives different ages to files that have the same appearance but different content
// (rule 4 above). The first content by name gets the age 0, and each further content is a step
// older. Older is safer than newer: make then reacts only if the twin is a generated file, and far
// more twins are sources.
func separateTwins(root *os.Root, files []*contextFile, step time.Duration) error {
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
	agesByAppearance := map[appearance]map[tree.Digest]time.Duration{}
	for _, f := range candidates {
		ages := agesByAppearance[f.appearance()]
		if ages == nil {
			ages = map[tree.Digest]time.Duration{}
			agesByAppearance[f.appearance()] = ages
		}
		if _, ok := ages[f.digest]; !ok {
			ages[f.digest] = time.Duration(len(ages)) * step
		}
		f.age = ages[f.digest]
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

// separateByOrder keeps the order of an upload's file times (rule 3 above). It increases the files'
// ages until each file is at least a step older than all files with a later order, and returns the
// greatest age.
func separateByOrder(files []*contextFile, step time.Duration) (oldest time.Duration) {
	newestFirst := slices.SortedFunc(slices.Values(files), func(a, b *contextFile) int { return cmp.Compare(b.order, a.order) })
	var added time.Duration
	for i, f := range newestFirst {
		if i > 0 && f.order != newestFirst[i-1].order {
			added = oldest + step
		}
		f.age += added
		oldest = max(oldest, f.age)
	}
	return oldest
}
