//go:build linux

package docker

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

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

// explainWait warns of the time that a build waits for a span, or refuses a span that is too long.
func (c fileClock) explainWait(span time.Duration, log io.Writer) error {
	if c == nanosecondClock {
		return nil
	}
	if span > maxSecondsSpan {
		return fmt.Errorf("%s, so this build would wait %v until its files have distinct times: %s", roundsTimes, span, moveAdvice)
	}
	const warning = "Warning: this build waits about %v until its files have distinct times, since %s: %s\n"
	_, err := fmt.Fprintf(log, warning, span+time.Second, roundsTimes, moveAdvice)
	return err
}

// reserving is a lock that a build of this process holds while it reserves times. It is a channel,
// so that a waiting job can be cancelled.
var reserving = make(chan struct{}, 1)

// reserve reserves a span of time that no other build of this worker gets, and returns its end. The
// span begins after the call starts, and is over when the call returns. So a file time within the
// span is newer than all earlier outputs, and is not in the future.
func (c fileClock) reserve(ctx context.Context, span time.Duration) (end time.Time, err error) {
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

// transferAllPolicy is a source policy that makes buildkitd receive all files of a context, instead
// of keeping those of an earlier build that have the same size and time.
const transferAllPolicy = `{"rules": [{"action": "CONVERT", "selector": {"identifier": "local://*"},
	"updates": {"identifier": "local://${1}", "attrs": {"local.differ": "none"}}}]}`

// prepareTransfer returns the flags of buildctl that keep other workers' files out of a build.
// buildkitd holds one context for all workers, and two workers may well reserve the same second.
// They get the same nanosecond only by a coincidence that no job controls.
func (c fileClock) prepareTransfer(scratchDir string) ([]string, error) {
	if c == nanosecondClock {
		return nil, nil
	}
	file := filepath.Join(scratchDir, "source-policy.json")
	return []string{"--source-policy-file", file}, os.WriteFile(file, []byte(transferAllPolicy), 0o600)
}
