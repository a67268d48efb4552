package filetimes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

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

const second = int64(time.Second)
