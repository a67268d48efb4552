package filetimes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

// Stat is what tells whether a file has changed. Its times are nanoseconds since 1970.
type Stat struct {
	Mode     fs.FileMode
	UID, GID uint32
	Size     int64
	Modified int64
	Changed  int64 // the time of its last change of any kind, which no program can set; Modified on Windows
	Inode    uint64
	Links    uint64
}

// Walk calls visit for the directory root, as ".", and for all below it: in the order of their names,
// each directory before its entries. It follows no link, and does not enter what it may not read.
func Walk(root *os.Root, visit func(dir Dir, name string, stat Stat) error) error {
	top, err := OpenDir(root, ".")
	if err != nil {
		return err
	}
	defer top.Close()
	stat, err := top.Stat(".")
	if err == nil {
		err = visit(top, ".", stat)
	}
	if err != nil {
		return err
	}
	return walkEntries(top, "", visit)
}

func walkEntries(dir Dir, prefix string, visit func(Dir, string, Stat) error) error {
	bases, err := dir.ListNames()
	if err != nil {
		return err
	}
	slices.Sort(bases)
	for _, base := range bases {
		stat, err := dir.Stat(base)
		if err == nil {
			err = visit(dir, prefix+base, stat)
		}
		if err == nil && stat.Mode.IsDir() {
			var below Dir
			if below, err = dir.OpenBelow(base); err == nil {
				err = walkEntries(below, prefix+base+"/", visit)
				below.Close()
			}
		}
		if err != nil && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

// Now returns the time that the file system gives to a file in a private directory now. That clock lags
// the machine's by some milliseconds, and may be a file server's.
func Now(dir string) (int64, error) {
	f, err := os.CreateTemp(dir, "clock-")
	if err != nil {
		return 0, err
	}
	info, err := f.Stat()
	if err = errors.Join(err, f.Close(), os.Remove(f.Name())); err != nil {
		return 0, err
	}
	return info.ModTime().UnixNano(), nil
}

// AwaitTime waits until Now is at least t, and returns it. t must be near.
func AwaitTime(ctx context.Context, dir string, t int64) (int64, error) {
	for {
		now, err := Now(dir)
		if err != nil || now >= t {
			return now, err
		}
		if wait := time.Duration(t - now); wait > maxWait {
			return now, fmt.Errorf("this machine's clock has gone back by %v while the job's files were dated", wait.Round(time.Second))
		} else if err := retry.Sleep(ctx, max(wait, time.Millisecond)); err != nil {
			return now, err
		}
	}
}

// maxWait is more than a job ever waits for a clock that runs forward.
const maxWait = 10 * time.Second

// toNanoseconds keeps the order of the times that a number of nanoseconds cannot hold.
func toNanoseconds(seconds, nanoseconds int64) int64 {
	const most = math.MaxInt64/second - 10
	return min(max(seconds, -most), most)*second + nanoseconds
}

const second = int64(time.Second)
