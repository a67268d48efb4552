package caches

import (
	"bufio"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// moveTimesBack moves future modification times in the caches' outputs and source records back to
// the past, keeping their order. Such times come from a worker whose clock is ahead. They would
// make the outputs newer than any changed source.
func (c *Caches) moveTimesBack(log io.Writer) error {
	now, err := filetimes.Now(c.place.Tree.Root)
	isAhead := func(o *openCache) bool {
		// the job simply waits out a lead of up to a second
		return max(o.copy.Contents.Newest, o.sources.Newest()) > now+int64(time.Second)
	}
	if err != nil || !slices.ContainsFunc(c.open, isAhead) {
		return err
	}
	var times []int64
	for _, o := range c.open {
		times = slices.AppendSeq(times, o.sources.Times())
		err = errors.Join(err, walkCache(o.copy.TreeDir(), o.cachePath, func(_ tree.Dir, _ string, s tree.Stat, isOutput bool) error {
			if isOutput {
				times = append(times, s.Modified)
			}
			return nil
		}))
	}
	moveBack := filetimes.MoveBack(times, now)
	for _, o := range c.open {
		if isAhead(o) {
			logline.Write(log, logtext.Cache+"%s: it was dated in the future, as by a clock that is ahead; its times were moved back", o.text)
		}
		o.sources = o.sources.WithTimes(moveBack)
		err = errors.Join(err, moveOutputsBack(o, moveBack, now))
	}
	return err
}

// moveOutputsBack applies moveBack to the modification times of a cache's outputs, once for each file with
// several hard links. It removes a ninja log whose own time it has moved if that has entries after now. Then
// it scans the cache's contents again.
func moveOutputsBack(o *openCache, moveBack func(int64) int64, now int64) error {
	top := o.copy.TreeDir()
	moved := map[uint64]bool{}
	var ninjaLogs []string
	err := walkCache(top, o.cachePath, func(dir tree.Dir, name string, s tree.Stat, isOutput bool) error {
		if !isOutput || moveBack(s.Modified) == s.Modified || moved[s.Inode] {
			return nil
		}
		if s.Links > 1 {
			moved[s.Inode] = true
		}
		if path.Base(name) == ninjaLogName && s.Mode.IsRegular() {
			ninjaLogs = append(ninjaLogs, filepath.Join(top, name))
		}
		return dir.SetTime(path.Base(name), moveBack(s.Modified))
	})
	for _, file := range ninjaLogs {
		if hasFutureEntry(file, now) {
			err = errors.Join(err, keepingDirTime(filepath.Dir(file), func() error { return os.Remove(file) }))
		}
	}
	if err != nil {
		return err
	}
	o.copy.Contents, err = scanContents(top, o.cachePath, nil)
	return err
}

// hasFutureEntry reports whether ninja's log contains a time after now. For some rules, ninja
// trusts the log more than the output's own time. If the log is removed, ninja builds everything
// again.
func hasFutureEntry(ninjaLog string, now int64) bool {
	if runtime.GOOS == "windows" { // ninja on Windows uses a different epoch, so assume the worst
		return true
	}
	f, err := os.Open(ninjaLog)
	if err != nil {
		return true
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		if fields := strings.Split(lines.Text(), "\t"); len(fields) > 2 {
			if t, _ := strconv.ParseInt(fields[2], 10, 64); t > now {
				return true
			}
		}
	}
	return lines.Err() != nil
}
