package session

import (
	"context"
	"math/rand/v2"
	"time"
)

const (
	// maxBusyWindow bounds the pauses of a worker that nodes turn away because too many connect at once.
	maxBusyWindow = 30 * time.Second
	// maxExtraTimeout is about what nodes allow for a handshake.
	maxExtraTimeout = 4 * time.Second
)

// reconnectSpread spreads the attempts of many workers to connect over a window of time.
type reconnectSpread struct {
	window   time.Duration // as the leader said last, or longer if nodes have been busy since
	ttl      time.Duration // of leases in the last session; 0: there was none
	timeouts int           // since a node last answered
}

// recordBusy records that a node has turned this worker away for now.
func (c *reconnectSpread) recordBusy() { c.widenWindow(maxBusyWindow) }

// recordTimeout records that a node has not answered in time. That may be because of a crowd, which a worker
// that has just started can only guess from several timeouts in a row.
func (c *reconnectSpread) recordTimeout() {
	if c.timeouts++; c.window > 0 || c.ttl == 0 && c.timeouts >= 3 {
		c.widenWindow(maxExtraTimeout)
	}
}

func (c *reconnectSpread) widenWindow(most time.Duration) {
	c.window = max(c.window, min(2*c.window, most), time.Second)
}

// maxDelay returns how much time a worker can spare for others at each attempt. One with leases has
// little, and least while a renewal can still save its builds.
func (c *reconnectSpread) maxDelay(leases bool, unrenewed time.Duration) time.Duration {
	switch {
	case !leases:
		return c.window
	case unrenewed < c.ttl:
		return min(c.window, c.ttl/15, maxExtraTimeout)
	}
	return min(c.window, maxExtraTimeout)
}

func (s *Session) maxReconnectDelay() time.Duration {
	return s.spread.maxDelay(len(s.host.Running()) > 0 || len(s.host.Results()) > 0, Boottime()-s.Renewed())
}

// delayReconnect waits for this worker's turn among the many that may be connecting.
func (s *Session) delayReconnect(ctx context.Context) { sleep(ctx, rand.N(s.maxReconnectDelay()+1)) }

// extraTimeout is how much longer than usual a node may take. A worker that gave up would waste the node's work.
func (s *Session) extraTimeout() time.Duration { return min(s.maxReconnectDelay(), maxExtraTimeout) }
