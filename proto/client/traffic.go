package client

import (
	"net"
	"sync/atomic"
	"time"
)

// On a slow line an answer waits behind data, in either direction. So a node is given up only if it is late and no bytes
// arrive. A node that is receiving sends some: see package receipts.

// quietTimeout is how long no bytes may arrive from a node that is late. It covers the repeat of a lost packet.
const quietTimeout = 4 * time.Second

// traffic remembers when bytes last arrived on some connections.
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

// watchedConn notes its reads.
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

// quietPollInterval is how often a line is checked that is still busy when a timeout is over.
const quietPollInterval = 100 * time.Millisecond

// patientTimer is like time.AfterFunc, but puts the call off for as long as the line is busy.
type patientTimer struct {
	timer     *time.Timer
	isStopped atomic.Bool
}

func startPatientTimer(timeout time.Duration, isBusy func() bool, f func()) *patientTimer {
	t := &patientTimer{}
	started := make(chan struct{})
	t.timer = time.AfterFunc(timeout, func() {
		<-started
		switch {
		case t.isStopped.Load():
		case isBusy():
			t.timer.Reset(quietPollInterval)
		default:
			f()
		}
	})
	close(started)
	return t
}

func (t *patientTimer) reset(timeout time.Duration) { t.timer.Reset(timeout) }

func (t *patientTimer) stop() {
	t.isStopped.Store(true)
	t.timer.Stop()
}
