// Package netsim adds latency and limits bandwidth on the real clock, for tests and benchmarks that use
// real sockets. Proxy does so for TCP connections; Link and Deliver also serve a relay of IP packets.
package netsim

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

// Link is one direction of a network link, whose bandwidth all its users share. The zero value has no limit.
type Link struct {
	mu        sync.Mutex
	rate      int // bytes per second; 0: no limit
	busyUntil time.Time
	sent      int64
}

// SetRate limits the bandwidth. Zero removes the limit.
func (l *Link) SetRate(bytesPerSecond int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rate = bytesPerSecond
}

// Sent returns how many bytes the link has taken.
func (l *Link) Sent() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sent
}

// Backlog returns how long a packet that reaches the link at a time would wait for earlier ones.
func (l *Link) Backlog(at time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rate == 0 {
		return 0
	}
	return max(0, l.busyUntil.Sub(at))
}

// Enqueue takes a packet that reaches the link at a time, and returns when it will have left.
func (l *Link) Enqueue(at time.Time, bytes int) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sent += int64(bytes)
	if l.rate == 0 {
		return at
	}
	if l.busyUntil.Before(at) {
		l.busyUntil = at
	}
	l.busyUntil = l.busyUntil.Add(time.Duration(bytes) * time.Second / time.Duration(l.rate))
	return l.busyUntil
}

const minPacket, maxPacket = 1400, 256 << 10

// packetSize returns what the link carries in about 10 ms, so that data trickles over a slow link.
func (l *Link) packetSize() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rate == 0 {
		return maxPacket
	}
	return min(max(l.rate/100, minPacket), maxPacket)
}

// Packet is data on its way.
type Packet struct {
	Data []byte
	To   io.Writer
	Due  time.Time
}

// Deliver writes each packet when it is due, until the channel is closed or ctx ends.
func Deliver(ctx context.Context, packets <-chan Packet) {
	for {
		select {
		case p, ok := <-packets:
			if !ok || retry.Sleep(ctx, time.Until(p.Due)) != nil {
				return
			}
			_, _ = p.To.Write(p.Data) // a packet for a receiver that has gone is lost
		case <-ctx.Done():
			return
		}
	}
}
