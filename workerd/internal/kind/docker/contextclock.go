//go:build linux

package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/retry"
)

// fileClock holds the steps between file times, chosen so that a file system can store them.
type fileClock struct {
	twinStep  time.Duration // separates twins (see contexttimes.go); all times are multiples of it
	orderStep time.Duration // separates the times of an upload's files
}

var (
	// The orderStep of nanosecondClock is large enough for tools that hold times as floating-point numbers.
	nanosecondClock = fileClock{twinStep: time.Nanosecond, orderStep: time.Microsecond}
	// secondClock is for file systems that round times, such as ext4 with inodes of 128 bytes.
	secondClock = fileClock{twinStep: time.Second, orderStep: time.Second}
)

// maxSecondsSpan limits the span of time that a build may reserve with secondClock, since other
// builds wait for it.
const maxSecondsSpan = 10 * time.Minute

const (
	roundsTimes = "the worker's --work-dir rounds file times"
	moveAdvice  = "move it to a file system that keeps nanoseconds, such as XFS, or ext4 with inodes of 256 bytes"
)

// probeClock returns the finest fileClock whose times the file system of root stores without
// rounding.
func probeClock(root *os.Root) (fileClock, error) {
	for _, clock := range []fileClock{nanosecondClock, secondClock} {
		step := int64(clock.twinStep)
		odd := time.Unix(0, (time.Now().UnixNano()/step|1)*step) // any coarser file system changes an odd multiple
		if err := root.Chtimes(".", time.Time{}, odd); err != nil {
			return fileClock{}, err
		}
		info, err := root.Stat(".")
		if err != nil || info.ModTime().Equal(odd) {
			return clock, err
		}
	}
	return fileClock{}, fmt.Errorf("%s to more than a second, so the image could get wrong files: %s", roundsTimes, moveAdvice)
}

// reserve reserves a span of time that no other build on the engine gets, and returns its end. The
// span begins after the call starts, and is over when the call returns. So a file time within the
// span is newer than all earlier outputs, and is not in the future.
func (c fileClock) reserve(ctx context.Context, span time.Duration, buildkitAddr string, log io.Writer) (end time.Time, err error) {
	if c == nanosecondClock {
		// No lock is needed: another worker gets the same nanosecond only by a coincidence that no
		// job controls.
		return c.reserveInProcess(ctx, span)
	}
	if span > maxSecondsSpan {
		return end, fmt.Errorf("%s, so this build would wait %v until its files have distinct times: %s", roundsTimes, span, moveAdvice)
	}
	const warning = "Warning: this build waits about %v until its files have distinct times, since %s: %s\n"
	if _, err := fmt.Fprintf(log, warning, span+time.Second, roundsTimes, moveAdvice); err != nil {
		return end, err
	}
	if buildkitAddr != "" {
		lock, err := lockSocketDir(ctx, buildkitAddr)
		if err != nil {
			return end, fmt.Errorf("%s, and other workers could give buildkitd the same times (%w): %s", roundsTimes, err, moveAdvice)
		}
		defer lock.Close()
	}
	return c.reserveInProcess(ctx, span)
}

// reserving is a lock that a build of this process holds while it reserves times. It is a channel,
// so that a waiting job can be cancelled.
var reserving = make(chan struct{}, 1)

// reserveInProcess is like reserve, but excludes only the other builds of this process.
func (c fileClock) reserveInProcess(ctx context.Context, span time.Duration) (end time.Time, err error) {
	select {
	case reserving <- struct{}{}:
		defer func() { <-reserving }()
	case <-ctx.Done():
		return end, context.Cause(ctx)
	}
	end = time.Now().Truncate(c.twinStep).Add(c.twinStep + span)
	for time.Now().Before(end) {
		if retry.Sleep(ctx, time.Until(end)) != nil {
			return end, context.Cause(ctx)
		}
	}
	return end, nil
}

// lockSocketDir locks the directory of buildkitd's socket until the result is closed. The workers that share a
// buildkitd take turns with this lock. buildkitd itself does not use it.
func lockSocketDir(ctx context.Context, buildkitAddr string) (*os.File, error) {
	socket, ok := strings.CutPrefix(buildkitAddr, "unix://")
	if !ok {
		return nil, errors.New("it is not at a Unix socket")
	}
	socket, err := filepath.EvalSymlinks(socket)
	if err != nil {
		return nil, err
	}
	var stat unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, socket, 0, 0, &stat); err != nil {
		return nil, &os.PathError{Op: "stat", Path: socket, Err: err}
	}
	if stat.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 { // other workers see another directory around the socket
		return nil, fmt.Errorf("%s is mounted without its directory", socket)
	}
	dir, err := os.Open(filepath.Dir(socket))
	if err != nil {
		return nil, err
	}
	err = fsutil.TryLockFile(dir)
	for errors.Is(err, unix.EWOULDBLOCK) && retry.Sleep(ctx, 50*time.Millisecond) == nil {
		err = fsutil.TryLockFile(dir)
	}
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return dir, nil
}
