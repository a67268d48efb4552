package files

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/syncs"
)

const (
	// hangTimeout is how long one system call may take before the disk counts as hanging.
	hangTimeout = 5 * time.Second
	// slowCallFactor multiplies hangTimeout for syncs and listings, which are slow even on a disk
	// that is only busy.
	slowCallFactor = 12
	// maxStuckCalls limits the threads that probes of a hanging disk occupy.
	maxStuckCalls = 64
)

var errDiskHangs = errors.New("the disk does not answer")

// watchdog keeps a disk that hangs, as a network disk can, from blocking its callers. A system call
// cannot be interrupted, so each runs in a goroutine of its own, and nobody waits for one that is
// stuck. While the disk hangs, new calls fail at once.
type watchdog struct {
	timeout time.Duration

	mu    sync.Mutex
	hung  chan struct{} // closed while the disk hangs
	stuck int           // calls that are overdue
}

func newWatchdog() *watchdog { return &watchdog{timeout: hangTimeout, hung: make(chan struct{})} }

// callDisk returns the result of op, or errDiskHangs. After an error, op may still be running.
func callDisk[T any](ctx context.Context, w *watchdog, timeout time.Duration, op func() (T, error)) (none T, _ error) {
	hung, _ := w.currentState()
	if syncs.IsClosed(hung) {
		return none, errDiskHangs
	}
	var result T
	var err error
	select {
	case <-w.startCall(timeout, func() { result, err = op() }):
		return result, err
	case <-hung:
		return none, errDiskHangs
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// runCall is callDisk for an operation without a result.
func (w *watchdog) runCall(timeout time.Duration, op func() error) error {
	_, err := callDisk(context.Background(), w, timeout, func() (struct{}, error) { return struct{}{}, op() })
	return err
}

// startCall starts op even if the disk hangs. The channel is closed when op has returned.
func (w *watchdog) startCall(timeout time.Duration, op func()) <-chan struct{} {
	done := make(chan struct{})
	marked := make(chan struct{})
	overdue := time.AfterFunc(timeout, func() {
		w.setHanging(true, +1)
		close(marked)
	})
	go func() {
		defer close(done)
		op()
		if !overdue.Stop() {
			<-marked // the timer has fired, but its function may not have run yet
			w.setHanging(false, -1)
		}
	}()
	return done
}

func (w *watchdog) setHanging(hangs bool, moreStuck int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stuck += moreStuck
	switch hung := syncs.IsClosed(w.hung); {
	case hangs && !hung:
		close(w.hung)
	case hung && !hangs:
		w.hung = make(chan struct{})
	}
}

func (w *watchdog) currentState() (hung <-chan struct{}, stuck int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hung, w.stuck
}

func (w *watchdog) isHanging() bool {
	hung, _ := w.currentState()
	return syncs.IsClosed(hung)
}

// startProbe runs probe in the background, and marks the disk as working if it returns. The stuck
// calls alone cannot tell, since they may stay stuck after the disk was replaced.
func (w *watchdog) startProbe(probe func()) {
	if _, stuck := w.currentState(); stuck < maxStuckCalls {
		w.startCall(w.timeout, func() { probe(); w.setHanging(false, 0) })
	}
}

// watchedFile is a file whose calls go through a watchdog. It must not be used after errDiskHangs.
type watchedFile struct {
	file     *os.File
	watchdog *watchdog
}

// Write implements io.Writer.
func (f *watchedFile) Write(data []byte) (int, error) {
	return callDisk(context.Background(), f.watchdog, f.watchdog.timeout, func() (int, error) { return f.file.Write(data) })
}

// ReadAt implements io.ReaderAt.
func (f *watchedFile) ReadAt(into []byte, offset int64) (int, error) {
	own := make([]byte, len(into)) // use a separate buffer: a stuck call may write to it after ReadAt has returned
	n, err := callDisk(context.Background(), f.watchdog, f.watchdog.timeout, func() (int, error) { return f.file.ReadAt(own, offset) })
	return copy(into, own[:n]), err
}

// closeThen closes the file and calls then, now or when the disk answers again.
func (f *watchedFile) closeThen(then func()) {
	hung, _ := f.watchdog.currentState()
	select {
	case <-f.watchdog.startCall(f.watchdog.timeout, func() { f.file.Close(); then() }):
	case <-hung:
	}
}

func (f *watchedFile) close() { f.closeThen(func() {}) }
