package executor

import (
	"io"
	"sync"
	"time"
)

const (
	// batchDelay is how long small writes are buffered. Without it, the log would be stored and
	// copied to all nodes for every key that a terminal echoes.
	batchDelay = 100 * time.Millisecond
	batchBytes = 4 << 10
)

// batchedWriter gathers small writes. It is safe for concurrent use. Call Flush at the end.
type batchedWriter struct {
	to io.Writer

	mu    sync.Mutex
	held  []byte
	timer *time.Timer // set while held is waiting to be flushed
	err   error
}

func (w *batchedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.held)+len(p) > batchBytes {
		w.writeHeld()
		if w.err != nil {
			return 0, w.err
		}
		return w.to.Write(p)
	}
	w.held = append(w.held, p...)
	if w.timer == nil {
		w.timer = time.AfterFunc(batchDelay, func() { _ = w.Flush() }) // the next Write or Flush returns the error
	}
	return len(p), w.err
}

// Flush writes the buffered bytes.
func (w *batchedWriter) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writeHeld()
	return w.err
}

func (w *batchedWriter) writeHeld() {
	if w.timer != nil {
		w.timer.Stop()
	}
	if len(w.held) > 0 && w.err == nil {
		_, w.err = w.to.Write(w.held)
	}
	w.held = w.held[:0]
	w.timer = nil
}
