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
//
// A late handshake may also mean that the node was frozen, whereas its kernel answers a TCP connect even then.
// So both extend the time until the client gives up, but only a late connect delays its try of another node.
type slowLine struct {
	anyStep lastLateRoundTrip // a TCP connect or a handshake
	connect lastLateRoundTrip
}

func (l *slowLine) recordConnect(begun time.Time) {
	l.connect.record(begun)
	l.anyStep.record(begun)
}

func (l *slowLine) recordHandshake(begun time.Time) { l.anyStep.record(begun) }

// recentDelay returns how late the last late connect or handshake was.
func (l *slowLine) recentDelay() time.Duration { return l.anyStep.recentDelay() }

// extendHeadStart returns how long a node has to answer on this link before another one is tried too.
func (l *slowLine) extendHeadStart(usual time.Duration) time.Duration {
	return usual + l.connect.recentDelay()
}

type lastLateRoundTrip struct {
	last atomic.Pointer[lateRoundTrip] // nil if no round trip has been late
}

type lateRoundTrip struct {
	delay   time.Duration // how far the round trip exceeded usualRoundTrip
	endedAt time.Time
}

// record records a round trip that started at begun and has just ended, if it was late.
func (l *lastLateRoundTrip) record(begun time.Time) {
	delay := time.Since(begun) - usualRoundTrip
	if delay > 0 {
		l.last.Store(&lateRoundTrip{delay: min(delay, maxLineDelay), endedAt: time.Now()})
	}
}

// recentDelay returns how late the last late round trip was, or 0 if there was none within
// slowLineMemory.
func (l *lastLateRoundTrip) recentDelay() time.Duration {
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
