// Package joblog has what the daemon itself adds to a job's log: warnings at its start, a long output, and its last line.
package joblog

import (
	"bytes"
	"errors"
	"io"

	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/spool"
)

// EnsureLastLine makes a log that a restart has left open end as it would have without the restart.
// The worker may have stopped within a line, or just after it had written the last one.
func EnsureLastLine(log *spool.Log, worker, last string) error {
	missing := []byte("\n" + last + "\n")
	tail := make([]byte, min(log.Size(), int64(len(missing))))
	if _, err := log.ReadAt(tail, log.Size()-int64(len(tail))); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	switch {
	case bytes.Equal(tail, missing):
		return nil
	case len(tail) == 0:
		missing = append([]byte(executor.FirstLine(worker)), missing...)
	case bytes.HasSuffix(tail, []byte("\n")):
		missing = missing[1:]
	}
	if _, err := log.Write(missing); !errors.Is(err, spool.ErrFinished) {
		return err
	}
	return nil
}
