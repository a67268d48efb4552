package client

import (
	"net"
	"sync/atomic"
	"time"
)

// On a slow link, an answer can queue behind other data in either direction. So the client gives up
// on a late node only if no bytes arrive from it, or if it is late by minutes. A node that is only
// receiving still sends a few bytes: see the receipts of package grpcconn.

// quietTimeout is how long a late node may send no bytes before the client gives up on it. It
// allows for the retransmission of a lost packet.
const quietTimeout = 4 * time.Second

// traffic remembers when bytes last arrived on a set of connections.
type traffic struct {
	last atomic.Pointer[time.Time] // nil: never
}

// hasArrivedWithin reports whether bytes have arrived in the last span of time. t may be nil.
func (t *traffic) hasArrivedWithin(span time.Duration) bool {
	if t == nil {
		return false
	}
	last := t.last.Load()
	return last != nil && time.Since(*last) < span
}

// watchedConn is a connection that records in traffic when it last read any bytes.
type watchedConn struct {
	net.Conn
	traffic *traffic
}

func (c watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.traffic.last.Store(new(time.Now()))
	}
	return n, err
}

// quietPollInterval is how often an expired extendableTimer checks whether the link is still busy.
const quietPollInterval = 100 * time.Millisecond

// A node may hang in one call and still send bytes for other calls. So a busy link delays a timeout
// only up to minBusyLinkWait, or busyLinkWaitFactor times the timeout if that is longer. minBusyLinkWait is
// enough to send ConnWindow bytes at 256 kbit/s. For stallTimeout, the factor is enough to send
// minParallelPieces whole pieces, which a proxy may have taken at once.
const (
	minBusyLinkWait    = 5 * time.Minute
	busyLinkWaitFactor = 40
)

// extendableTimer is like time.AfterFunc, but postpones the call while the network link is busy.
type extendableTimer struct {
	timeout   time.Duration
	timer     *time.Timer
	startedAt atomic.Pointer[time.Time]
	isStopped atomic.Bool
}

func startExtendableTimer(timeout time.Duration, isBusy func() bool, f func()) *extendableTimer {
	t := &extendableTimer{timeout: timeout}
	t.startedAt.Store(new(time.Now()))
	maxWait := max(minBusyLinkWait, busyLinkWaitFactor*timeout)
	started := make(chan struct{})
	t.timer = time.AfterFunc(timeout, func() {
		<-started
		switch {
		case t.isStopped.Load():
		case isBusy() && time.Since(*t.startedAt.Load()) < maxWait:
			t.timer.Reset(quietPollInterval)
		default:
			f()
		}
	})
	close(started)
	return t
}

func (t *extendableTimer) restartTimeout() {
	t.startedAt.Store(new(time.Now()))
	t.timer.Reset(t.timeout)
}

func (t *extendableTimer) cancelTimeout() {
	t.isStopped.Store(true)
	t.timer.Stop()
}
