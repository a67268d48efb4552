//go:build linux

package fetch

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container/sharedwait"
)

// If a busy registry does not say when to try again, the pauses double from initialBackoff up to
// maxBackoff.
const (
	initialBackoff = time.Second
	maxBackoff     = 5 * time.Minute
)

// rateLimitTransport repeats a request that a registry answers with "too many requests". It waits as long
// as the registry asks, but at most maxBackoff each time, until the request's context ends.
type rateLimitTransport struct {
	next  http.RoundTripper
	log   io.Writer
	pause outage.Pause                 // without its times
	hint  func(context.Context) string // returns what to add to the log's line
}

func (t rateLimitTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	backoff := retry.Backoff{Min: initialBackoff, Max: maxBackoff}
	began := time.Now()
	for {
		answer, err := t.next.RoundTrip(r)
		if err != nil || answer.StatusCode != http.StatusTooManyRequests {
			return answer, err
		}
		_ = answer.Body.Close() // only the headers matter
		pause := backoff.Next()
		wait := min(retryAfter(answer.Header, time.Now()), maxBackoff)
		if wait <= 0 {
			wait = pause
		}
		if _, err := fmt.Fprintf(t.log, "%s answered that it gets too many requests (429); trying again in %v%s\n",
			r.URL.Host, wait.Round(time.Second), t.hint(r.Context())); err != nil {
			return nil, err
		}
		if err := t.sleepUntil(r.Context(), began, time.Now().Add(wait)); err != nil {
			return nil, err
		}
		if r, err = cloneForRetry(r); err != nil {
			return nil, err
		}
	}
}

// sleepUntil waits in such a way that the jobs which need the image can move to a free worker.
func (t rateLimitTransport) sleepUntil(ctx context.Context, began, until time.Time) error {
	p := t.pause
	p.Began = began
	p.Until = until
	if relay := sharedwait.RelayOf(ctx); relay != nil {
		relay.Pause(ctx, p)
	} else {
		p.Sleep(ctx)
	}
	return context.Cause(ctx)
}

// cloneForRetry returns a copy of a request that can be sent again.
func cloneForRetry(r *http.Request) (*http.Request, error) {
	next := r.Clone(r.Context())
	if r.GetBody == nil {
		return next, nil
	}
	var err error
	next.Body, err = r.GetBody()
	return next, err
}

// retryAfter returns how long the Retry-After header asks to wait. The header holds either seconds
// or a date. It returns 0 if the header is missing or invalid.
func retryAfter(h http.Header, now time.Time) time.Duration {
	text := h.Get("Retry-After")
	if seconds, err := strconv.ParseInt(text, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if date, err := http.ParseTime(text); err == nil {
		return date.Sub(now)
	}
	return 0
}
