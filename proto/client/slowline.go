package client

import (
	"context"
	"sync/atomic"
	"time"
)

// A bulk transfer can fill the queue of a slow network link, so that every other round trip on it
// takes a second or more. Connecting needs three round trips, and a call needs one. So timeouts are
// extended in proportion to how late a recent round trip was.
const (
	// usualRoundTrip is the round-trip time that the normal timeouts allow for.
	usualRoundTrip = 250 * time.Millisecond
	// maxLineDelay caps the measured delay, because the node may have been slow rather than the
	// link.
	maxLineDelay = 2 * time.Second
	// slowLineMemory is how long a link counts as slow after a late round trip.
	slowLineMemory = time.Minute

	// These multiples of the measured delay are added to timeouts: delaysPerStep for one connection
	// or answer, and delaysPerCall for a whole call, which may lose packets.
	delaysPerStep = 4
	delaysPerCall = 10
)

// slowLine detects a slow network link. It remembers the last round trip of a connection setup that
// succeeded but was late.
type slowLine struct {
	last atomic.Pointer[lateRoundTrip] // nil if no round trip has been late
}

type lateRoundTrip struct {
	delay   time.Duration // how far the round trip exceeded usualRoundTrip
	endedAt time.Time
}

// recordRoundTrip records a round trip that started at begun and has just ended, if it was late.
func (l *slowLine) recordRoundTrip(begun time.Time) {
	delay := time.Since(begun) - usualRoundTrip
	if delay > 0 {
		l.last.Store(&lateRoundTrip{delay: min(delay, maxLineDelay), endedAt: time.Now()})
	}
}

// recentDelay returns how late the last late round trip was, or 0 if there was none within
// slowLineMemory.
func (l *slowLine) recentDelay() time.Duration {
	last := l.last.Load()
	if last == nil || time.Since(last.endedAt) > slowLineMemory {
		return 0
	}
	return last.delay
}

// withTimeout returns a context that is cancelled with errLate after timeout + delays*recentDelay.
// A delay that is measured after the call also extends the timeout.
func (l *slowLine) withTimeout(ctx context.Context, timeout time.Duration, delays int) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(ctx)
	due := time.Now().Add(timeout)
	isExcused := func() bool { return time.Since(due) < time.Duration(delays)*l.recentDelay() }
	timer := startExtendableTimer(timeout, isExcused, func() { end(errLate) })
	return ctx, func() {
		timer.cancelTimeout()
		end(nil)
	}
}
