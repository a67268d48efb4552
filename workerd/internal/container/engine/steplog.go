//go:build linux

package engine

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"
)

const (
	maxStepLog  = 256 << 20 // most bytes of a step's output that are kept
	maxOverflow = 64 << 10  // most bytes of output kept in memory after a disk write has failed
)

// stepLog is the log of a running step. One writer appends; many readers read from the start.
type stepLog struct {
	file *os.File

	mu       sync.Mutex
	size     int64
	fileErr  error  // write error, after which nothing more goes to the file
	overflow []byte // output after fileErr, which may explain why the command fails
	complete bool
	changed  chan struct{} // closed at the next change
	readers  int
}

// createLog creates a log that has one reader.
func createLog(path string) (*stepLog, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	return &stepLog{file: f, changed: make(chan struct{}), readers: 1}, nil
}

// Write appends to the log up to maxStepLog, then adds one line to say that the rest was dropped.
// It fails only if a write to the disk has failed and more than maxOverflow bytes follow.
func (l *stepLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.size >= maxStepLog {
		return len(p), nil
	}
	kept := p
	if left := maxStepLog - l.size; int64(len(p)) > left {
		kept = fmt.Appendf(p[:left:left], "\n[the rest of this step's output was dropped: the limit is %d bytes]\n", maxStepLog)
	}
	n := 0
	if l.fileErr == nil {
		n, l.fileErr = l.file.Write(kept)
	}
	if l.fileErr != nil {
		more := kept[n:min(len(kept), n+maxOverflow-len(l.overflow))]
		l.overflow = append(l.overflow, more...)
		n += len(more)
	}
	l.size += int64(n)
	close(l.changed)
	l.changed = make(chan struct{})
	if n < len(kept) {
		return min(n, len(p)), l.fileErr
	}
	return len(p), nil
}

// fileError returns why the log cannot be kept, or nil.
func (l *stepLog) fileError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fileErr
}

// ReadAt reads what has been written.
func (l *stepLog) ReadAt(p []byte, off int64) (int, error) {
	l.mu.Lock()
	stored := l.size - int64(len(l.overflow))
	rest := l.overflow
	l.mu.Unlock()
	if off < stored {
		return l.file.ReadAt(p[:min(int64(len(p)), stored-off)], off)
	}
	return copy(p, rest[min(off-stored, int64(len(rest))):]), nil
}

// markComplete tells the readers that the log is complete.
func (l *stepLog) markComplete() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.complete = true
	close(l.changed)
	l.changed = make(chan struct{})
	l.closeIfUnused()
}

func (l *stepLog) currentState() (size int64, ended bool, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.size, l.complete, l.changed
}

// addReader adds a reader, which must call removeReader. The log must not be complete yet.
func (l *stepLog) addReader() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.readers++
}

func (l *stepLog) removeReader() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.readers--
	l.closeIfUnused()
}

// closeIfUnused closes the file once nobody needs it.
func (l *stepLog) closeIfUnused() {
	if l.complete && l.readers == 0 {
		_ = l.file.Close() // all writes were checked
	}
}

// logReader is a position in a stepLog.
type logReader struct {
	log *stepLog
	at  int64
}

// streamTo copies the rest of the log to out until the log or ctx ends.
func (r *logReader) streamTo(ctx context.Context, out io.Writer) error {
	for {
		cause := context.Cause(ctx) // read it first, so that all that was written before the end is copied
		size, ended, changed := r.log.currentState()
		if size > r.at {
			if _, err := io.Copy(out, io.NewSectionReader(r.log, r.at, size-r.at)); err != nil {
				return fmt.Errorf("copy log: %w", err)
			}
			r.at = size
			continue
		}
		if ended {
			return nil
		}
		if cause != nil {
			return cause
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
