package fetch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

// defaultStallTimeout is how long a registry may send nothing. There is no time limit on a transfer
// that makes progress.
const defaultStallTimeout = 90 * time.Second

var errStalled = errors.New("it sent nothing")

// stallTransport sends requests, and ends those for which the server sends nothing for too long.
type stallTransport struct {
	next    http.RoundTripper
	timeout time.Duration
}

func (t stallTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := &stallWatch{timeout: t.timeout}
	w.ctx, w.cancel = context.WithCancelCause(r.Context())
	w.timer = time.AfterFunc(t.timeout, func() { w.cancel(fmt.Errorf("%w for %v", errStalled, t.timeout)) })
	answer, err := t.next.RoundTrip(r.WithContext(w.ctx))
	if err = w.endWait(err); err != nil {
		w.cancel(nil)
		return nil, err
	}
	w.body, answer.Body = answer.Body, w
	return answer, nil
}

// stallWatch wraps a response body to detect stalls. Its timer runs only while Read waits for the
// server, so that a slow reader does not count as a stall.
type stallWatch struct {
	body    io.ReadCloser
	timeout time.Duration
	timer   *time.Timer
	ctx     context.Context
	cancel  context.CancelCauseFunc
}

// endWait stops the timer, and returns the stall instead of err if there was one.
func (w *stallWatch) endWait(err error) error {
	w.timer.Stop()
	if cause := context.Cause(w.ctx); err != nil && err != io.EOF && errors.Is(cause, errStalled) {
		return cause
	}
	return err
}

func (w *stallWatch) Read(p []byte) (int, error) {
	w.timer.Reset(w.timeout)
	n, err := w.body.Read(p)
	return n, w.endWait(err)
}

func (w *stallWatch) Close() error {
	defer w.cancel(nil)
	return w.body.Close()
}
