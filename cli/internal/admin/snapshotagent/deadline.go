package snapshotagent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// stallTimeout is how long a call may take, or a transfer may make no progress.
const stallTimeout = time.Minute

var errStalled = errors.New("no answer")

// callWithDeadline runs a call and cancels it after timeout. A transfer calls extend whenever bytes
// move, which restarts the timer. report is called as soon as the call stalls, even if the call
// cannot be cancelled, as with a hung file system.
func callWithDeadline(
	ctx context.Context,
	timeout time.Duration,
	report func(error),
	call func(ctx context.Context, extend func()) error,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := fmt.Errorf("%w for %v", errStalled, timeout)
	timer := time.NewTimer(timeout)
	ended := make(chan struct{})
	defer timer.Stop()
	go func() {
		defer close(ended)
		select {
		case <-timer.C:
			cancel(stall)
			report(stall)
		case <-ctx.Done():
		}
	}()
	err := call(ctx, func() { timer.Reset(timeout) })
	cancel(nil)
	<-ended
	if err != nil && errors.Is(context.Cause(ctx), errStalled) && !errors.Is(err, errStalled) {
		return fmt.Errorf("%w: %w", stall, err)
	}
	return err
}

// watchedWriter calls extend at each write.
type watchedWriter struct {
	to     io.Writer
	extend func()
}

func (w watchedWriter) Write(p []byte) (int, error) {
	w.extend()
	return w.to.Write(p)
}

// File is a snapshot to upload. Without ReadAt, the S3 client would read it all into memory before it
// sends anything, and the reads would say nothing about the upload's progress.
type File interface {
	io.ReadSeeker
	io.ReaderAt
}

// watchedFile calls extend at each read.
type watchedFile struct {
	File
	extend func()
}

func (f watchedFile) Read(p []byte) (int, error) {
	f.extend()
	return f.File.Read(p)
}

func (f watchedFile) ReadAt(p []byte, offset int64) (int, error) {
	f.extend()
	return f.File.ReadAt(p, offset)
}
