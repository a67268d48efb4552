// Package outage lets an attempt wait for an unavailable service, such as a git server or a registry.
//
// It retries with backoff and logs what the attempt is waiting for; the last error names the service.
// Do not guess from a program's error text whether a service is unavailable: check with ProbeHTTP or
// ProbeTCP. Any answer is final, even a refusal.
//
// The design is described in docs/design/executor.md.
package outage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

// DefaultLimit is how long an attempt waits for a service: long enough for a restart or an
// upgrade.
const DefaultLimit = 5 * time.Minute

// The pause between tries doubles from minBackoff to maxBackoff.
const (
	minBackoff = time.Second
	maxBackoff = 15 * time.Second
)

// Error means that a service is unavailable: it does not answer, or reports that it cannot work now.
type Error struct {
	Service string // such as "git server git.example.org"
	Err     error
	After   time.Duration // how long the attempt has waited for the service; 0: it has not waited
}

func (e *Error) Error() string {
	if e.After == 0 {
		return fmt.Sprintf("%s is unavailable: %v", e.Service, e.Err)
	}
	return fmt.Sprintf("%s was unavailable for %v: %v; is it running, and can this worker reach it?", e.Service, e.After, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// NoHostError means that a service's address is probably wrong: several DNS lookups have not found the
// host.
type NoHostError struct{ Host string }

func (e *NoHostError) Error() string {
	return fmt.Sprintf("host %s does not exist; is the address correct?", e.Host)
}

// maxFailedLookups is how many failed name lookups make a NoHostError.
const maxFailedLookups = 4

// Waiter waits for unavailable services. The zero value is ready for use.
type Waiter struct {
	Limit time.Duration // for each call of Do; 0: DefaultLimit
	// Known is set if the service has answered before. A failed DNS lookup then counts as an
	// outage, since a service in a container loses its DNS name while it restarts.
	Known bool
}

// Do calls try until it returns nil or an error that is not an *Error, and logs each wait. After the
// limit, Do returns the last *Error. If the host does not exist, it returns a *NoHostError within
// seconds. If ctx ends, it returns the cause. A try that ran for a long time before failing resets the
// limit. Between tries, the caller must not hold a lock that others need.
func (w Waiter) Do(ctx context.Context, log io.Writer, try func(context.Context) error) error {
	limit := w.Limit
	if limit == 0 {
		limit = DefaultLimit
	}
	began := time.Time{} // when the outage began
	unnamed := 0
	backoff := retry.Backoff{Min: minBackoff, Max: maxBackoff}
	for {
		tried := time.Now()
		err := try(ctx)
		away, ok := errors.AsType[*Error](err)
		if !ok || ctx.Err() != nil {
			return err
		}
		if dns, ok := errors.AsType[*net.DNSError](away); ok && dns.IsNotFound && !w.Known {
			unnamed++
			if unnamed == maxFailedLookups {
				return &NoHostError{dns.Name}
			}
		}
		if began.IsZero() || time.Since(tried) >= DefaultLimit { // a long try made progress, so this is a new outage
			began = time.Now()
			backoff.Reset()
		}
		left := limit - time.Since(began)
		if left <= 0 {
			return &Error{Service: away.Service, Err: away.Err, After: time.Since(began).Round(time.Second)}
		}
		// Jitter spreads out the retries of attempts that wait for the same service.
		pause := backoff.Next()
		wait := min(pause/2+rand.N(pause), left)
		if _, err := fmt.Fprintf(log, "%s; trying again in %v, giving up in %v\n", away,
			wait.Round(100*time.Millisecond), left.Round(time.Second)); err != nil {
			return err
		}
		if retry.Sleep(ctx, wait) != nil {
			return fmt.Errorf("wait for %s: %w", away.Service, context.Cause(ctx))
		}
	}
}
