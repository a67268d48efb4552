package filetimes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/simulated"
)

// Now returns the file system's current time in nanoseconds, which it reads from a temporary file
// in the private directory dir. That clock lags the machine's by some milliseconds, and may be a
// file server's.
func Now(dir string) (int64, error) {
	if simulated.HasFakeClock {
		return time.Now().UnixNano(), nil
	}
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

// AwaitTime waits until Now is at least t, and returns that time. It fails if t is more than
// maxWait away.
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

// maxWait is the longest that AwaitTime waits. A job needs a longer wait only if the clock has gone
// back.
const maxWait = 10 * time.Second

const second = int64(time.Second)
