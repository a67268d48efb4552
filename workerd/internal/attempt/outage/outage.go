// Package outage decides how long an attempt waits for a service, such as a git server or a registry,
// and how the wait ends.
//
// A failure is the job's own only if the server clearly refuses the request. The caller describes any
// other failure as an *Error with its Trouble. Waiter.Do then retries with backoff, logs what the
// attempt is waiting for, and tells the attempt's Watch, through which the job may move to another
// worker. rule.go has the waits.
//
// The design is described in docs/design/git.md.
package outage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

// The pause between tries doubles from minBackoff to maxBackoff.
const (
	minBackoff = time.Second
	maxBackoff = 15 * time.Second
)

// Error is a failed request that the service has not clearly refused.
type Error struct {
	Service string // such as "git server git.example.org"
	Err     error
	After   time.Duration // how long the attempt has waited for the service; 0: it has not waited

	Trouble Trouble
	// Final is what Do returns if the wait ends with this error. If it is nil, Do returns an *Error, which
	// counts as the worker's. Final must not wrap an *Error.
	Final error
	// MinTries makes the wait last for at least that many tries, however long they take.
	MinTries int
	// Subject replaces Waiter.Subject for this error, unless it is empty.
	Subject string
}

func (e *Error) Error() string {
	if e.After == 0 {
		return fmt.Sprintf("%s is unavailable: %v", e.Service, e.Err)
	}
	return fmt.Sprintf("%s was unavailable for %v: %v; is it running, and can this worker reach it?", e.Service, e.After, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// NoHostError means that a service's address is probably wrong: DNS has not found the host during a
// whole wait.
type NoHostError struct{ Host string }

func (e *NoHostError) Error() string {
	return fmt.Sprintf("host %s does not exist; is the address correct?", e.Host)
}

// Waiter waits for unavailable services. The zero value is ready for use.
type Waiter struct {
	Limit time.Duration // the longest wait, for each call of Do; 0: DefaultLimit
	// Known is set if the service has answered since the worker's start. A failed DNS lookup then counts
	// as Unavailable, since a service in a container loses its DNS name while it restarts.
	Known bool
	// Subject is the repository that is asked for. If it is empty, the attempt's Watch hears nothing of
	// the wait: the job does not move, and weir status does not name the service.
	Subject string
	// History knows whether the subject has worked. It may be nil.
	History *History
	// WaitsOnce is for a caller that may ask for the subject again after a wait has run out. If the same
	// attempt then meets the same trouble, Do gives up after one try.
	WaitsOnce bool
}

// Do calls try until it returns nil or an error that is not an *Error, and logs each pause. It waits for
// the longest time that any of the errors' troubles allows. Then it returns the last error's Final, or
// else a *NoHostError if the host does not exist, or else an *Error. If ctx ends, as when the job moves,
// it returns the cause. Between tries, the caller must not hold a lock that others need.
func (w Waiter) Do(ctx context.Context, log io.Writer, try func(context.Context) error) error {
	var began time.Time // when the outage began
	var limit time.Duration
	var last *Error
	backoff := retry.Backoff{Min: minBackoff, Max: maxBackoff}
	for tries := 1; ; tries++ {
		worked, err := timeTry(ctx, try)
		away, ok := errors.AsType[*Error](err)
		if !ok || ctx.Err() != nil {
			if err != nil && last != nil && w.Subject != "" { // without a subject, the try may have been a whole build
				recordInterruption(ctx, last)
			}
			return err
		}
		last = away
		subject := cmp.Or(away.Subject, w.Subject)
		trouble := w.troubleOf(away)
		watch := watchOf(ctx, subject)
		policy := w.choosePolicy(trouble, subject, watch)
		if policy.Limit == 0 || (w.WaitsOnce && watch.hasGivenUp(subject, trouble)) {
			return giveUp(away, trouble, 0, watch)
		}
		hasMadeProgress := worked >= DefaultLimit && trouble == Unavailable // so this is a new outage
		if began.IsZero() || hasMadeProgress {
			began = time.Now()
			backoff.Reset()
		}
		limit = max(limit, policy.Limit)
		policy.Limit = limit
		left := limit - time.Since(began)
		if left <= 0 && tries >= away.MinTries {
			watch.recordGivenUp(subject, trouble)
			return giveUp(away, trouble, time.Since(began), watch)
		}
		// Jitter spreads out the retries of attempts that wait for the same service.
		next := backoff.Next()
		p := pause{service: away.Service, policy: policy, began: began, length: next/2 + rand.N(next)}
		end := ""
		if left > 0 {
			p.length = min(p.length, left)
			end = fmt.Sprintf(", giving up in %v", left.Round(time.Second))
		}
		if _, err := fmt.Fprintf(log, "%s; trying again in %v%s\n", away, p.length.Round(100*time.Millisecond), end); err != nil {
			return err
		}
		watch.sleepThrough(ctx, &p)
		if ctx.Err() != nil {
			recordInterruption(ctx, last)
			return fmt.Errorf("wait for %s: %w", away.Service, context.Cause(ctx))
		}
	}
}

// giveUp returns the error with which a wait ends.
func giveUp(last *Error, trouble Trouble, waited time.Duration, watch *Watch) error {
	if trouble == NoAccess || trouble == NoAddress {
		watch.setLacksAccess(true)
	}
	if last.Final != nil {
		return last.Final
	}
	if host := findMissingHost(last); host != "" && trouble == NoAddress {
		return &NoHostError{host}
	}
	return &Error{Service: last.Service, Err: last.Err, After: waited.Round(time.Second)}
}
