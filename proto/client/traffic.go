package client

import (
	"net"
	"sync/atomic"
	"time"
)

// On a slow line an answer waits behind data, in either direction. So a node is given up only if it is late and no bytes
// arrive, or if it is late by minutes. A node that is receiving sends some: see package receipts.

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

// A node may hang in one call and still send bytes for others. So the patience with a busy line ends after
// minPatience, in which 256 kbit/s carry ConnWindow, or after patienceFactor timeouts if that is later.
const (
	minPatience    = 5 * time.Minute
	patienceFactor = 20
)

// patientTimer is like time.AfterFunc, but puts the call off while the line is busy.
type patientTimer struct {
	timeout   time.Duration
	timer     *time.Timer
	startedAt atomic.Pointer[time.Time]
	isStopped atomic.Bool
}

func startPatientTimer(timeout time.Duration, isBusy func() bool, f func()) *patientTimer {
	t := &patientTimer{timeout: timeout}
	t.startedAt.Store(new(time.Now()))
	patience := max(minPatience, patienceFactor*timeout)
	started := make(chan struct{})
	t.timer = time.AfterFunc(timeout, func() {
		<-started
		switch {
		case t.isStopped.Load():
		case isBusy() && time.Since(*t.startedAt.Load()) < patience:
			t.timer.Reset(quietPollInterval)
		default:
			f()
		}
	})
	close(started)
	return t
}

func (t *patientTimer) restartTimeout() {
	t.startedAt.Store(new(time.Now()))
	t.timer.Reset(t.timeout)
}

func (t *patientTimer) cancelTimeout() {
	t.isStopped.Store(true)
	t.timer.Stop()
}
