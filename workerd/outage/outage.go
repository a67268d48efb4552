// Package outage lets an attempt wait for a service that is away, such as a git server or a
// registry.
//
// It tries again with growing pauses, the log says what the attempt waits for, and the last
// error names the service. Do not guess from a program's error text whether a service is away:
// ask the service with AskHTTP or Ask. Any answer is final, even a refusal.
package outage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"time"
)

// DefaultLimit is how long an attempt waits for a service: long enough for a restart or an
// upgrade.
const DefaultLimit = 5 * time.Minute

// The pause between tries doubles from minBackoff to maxBackoff.
const (
	minBackoff = time.Second
	maxBackoff = 15 * time.Second
)

// Error says that a service is away: it does not answer, or says that it cannot work now.
type Error struct {
	Service string // such as "git server git.example.org"
	Err     error
	After   time.Duration // how long the attempt has waited for it; 0: it has not waited
}

func (e *Error) Error() string {
	if e.After == 0 {
		return fmt.Sprintf("%s is unavailable: %v", e.Service, e.Err)
	}
	return fmt.Sprintf("%s was unavailable for %v: %v; is it running, and can this worker reach it?", e.Service, e.After, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// NoHostError says that the address of a service is probably wrong: name servers have not found
// the host in several tries.
type NoHostError struct{ Host string }

func (e *NoHostError) Error() string {
	return fmt.Sprintf("host %s does not exist; is the address correct?", e.Host)
}

// maxFailedLookups is how many failed name lookups make a NoHostError.
const maxFailedLookups = 4

// Waiter waits for services that are away. Its zero value is ready.
type Waiter struct {
	Limit time.Duration // for each call of Do; 0: DefaultLimit
	// Known says that the service has answered before. If name servers do not find its host
	// now, it is only away: a container loses its name while it restarts.
	Known bool
}

// Do calls try until that returns nil or an error that is not an *Error, and logs what it waits
// for. After the limit it returns the last *Error; if the host does not exist, a *NoHostError
// after some seconds; if ctx is done, its cause. If a try has worked for a long time before it
// fails, the limit starts again. Between tries, the caller must not hold a lock that others need.
func (w Waiter) Do(ctx context.Context, log io.Writer, try func(context.Context) error) error {
	limit := w.Limit
	if limit == 0 {
		limit = DefaultLimit
	}
	began := time.Time{} // of the outage
	unnamed := 0
	for pause := minBackoff; ; pause = min(2*pause, maxBackoff) {
		tried := time.Now()
		err := try(ctx)
		away, ok := errors.AsType[*Error](err)
		if !ok || ctx.Err() != nil {
			return err
		}
		if dns, ok := errors.AsType[*net.DNSError](away); ok && dns.IsNotFound && !w.Known {
			if unnamed++; unnamed == maxFailedLookups {
				return &NoHostError{dns.Name}
			}
		}
		if began.IsZero() || time.Since(tried) >= DefaultLimit { // a long try had got somewhere
			began, pause = time.Now(), minBackoff
		}
		left := limit - time.Since(began)
		if left <= 0 {
			return &Error{Service: away.Service, Err: away.Err, After: time.Since(began).Round(time.Second)}
		}
		// Many attempts may wait for one service: they come back one by one.
		wait := min(pause/2+rand.N(pause), left)
		if _, err := fmt.Fprintf(log, "%s; trying again in %v, giving up in %v\n", away, wait.Round(100*time.Millisecond), left.Round(time.Second)); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w", away.Service, context.Cause(ctx))
		case <-time.After(wait):
		}
	}
}
