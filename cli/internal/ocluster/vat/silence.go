package vat

import (
	"net"
	"time"
)

// keepAliveFor returns settings that outlast a silence of this length, and detect a dead peer about
// half a minute later.
func keepAliveFor(silence time.Duration) net.KeepAliveConfig {
	const (
		maxProbes   = 100 // Linux allows 127
		maxInterval = time.Hour
	)
	interval := min(max(5*time.Second, (silence/maxProbes+time.Second).Truncate(time.Second)), maxInterval)
	probes := min(int((silence+interval-1)/interval), maxProbes)
	return net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: interval, Count: 3 + probes}
}

// TolerateSilence lets the connection survive if its peer is silent for this long. It never shortens
// that time, and does not block.
func (c *Conn) TolerateSilence(silence time.Duration) {
	c.sender.mu.Lock()
	defer c.sender.mu.Unlock()
	if silence <= c.sender.silence {
		return
	}
	c.sender.silence = silence
	socket := c.socket
	for {
		switch s := socket.(type) {
		case interface{ NetConn() net.Conn }:
			socket = s.NetConn()
		case keepAliveConn:
			_ = s.SetKeepAliveConfig(keepAliveFor(silence)) // fails only if the socket is already closed
			return
		default:
			return
		}
	}
}

type keepAliveConn interface {
	SetKeepAliveConfig(net.KeepAliveConfig) error
}
