package client

import (
	"context"
	"sync/atomic"
	"time"
)

// A transfer fills the queue of a slow line, so that each round trip of every other program may take a second or more.
// A connection needs three of them, and a call one. So timeouts grow by the time that a round trip is late.
const (
	// usualRoundTrip is what the timeouts allow for.
	usualRoundTrip = 250 * time.Millisecond
	// maxLineDelay limits the extra time, since it may be the node that was slow.
	maxLineDelay = 2 * time.Second
	// slowLineMemory is how long a line counts as slow.
	slowLineMemory = time.Minute

	// How many delays are added for one connection or answer, and for a whole call, which may lose packets.
	delaysPerStep = 4
	delaysPerCall = 10
)

// slowLine remembers the last round trip in making a connection that was late, and yet succeeded.
type slowLine struct {
	last atomic.Pointer[lateRoundTrip] // nil: there was none
}

type lateRoundTrip struct {
	delay   time.Duration // beyond usualRoundTrip
	endedAt time.Time
}

// recordRoundTrip notes one that has just ended.
func (l *slowLine) recordRoundTrip(begun time.Time) {
	delay := time.Since(begun) - usualRoundTrip
	if delay > 0 {
		l.last.Store(&lateRoundTrip{delay: min(delay, maxLineDelay), endedAt: time.Now()})
	}
}

// recentDelay returns 0 unless the line is slow.
func (l *slowLine) recentDelay() time.Duration {
	last := l.last.Load()
	if last == nil || time.Since(last.endedAt) > slowLineMemory {
		return 0
	}
	return last.delay
}

// withTimeout returns a context that ends with errLate after a timeout and so many delays of the line, which need
// not be known yet.
func (l *slowLine) withTimeout(ctx context.Context, timeout time.Duration, delays int) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(ctx)
	due := time.Now().Add(timeout)
	isExcused := func() bool { return time.Since(due) < time.Duration(delays)*l.recentDelay() }
	timer := startPatientTimer(timeout, isExcused, func() { end(errLate) })
	return ctx, func() {
		timer.cancelTimeout()
		end(nil)
	}
}
