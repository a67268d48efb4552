package session

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/weirbuild/weir/internal/retry"
)

const (
	// maxBusyWindow limits the delay of a worker that nodes reject because too many connect at once.
	maxBusyWindow = 30 * time.Second
	// maxExtraTimeout is roughly the nodes' handshake timeout.
	maxExtraTimeout = 4 * time.Second
)

// reconnectSpread spreads the connection attempts of many workers over a window of time.
type reconnectSpread struct {
	window   time.Duration // the leader's latest value, widened if nodes have been busy since
	ttl      time.Duration // lease TTL of the last session; 0: there was none
	timeouts int           // since a node last answered
}

// recordBusy records that a busy node has rejected this worker.
func (c *reconnectSpread) recordBusy() { c.widenWindow(maxBusyWindow) }

// recordTimeout records that a node did not answer in time, perhaps because many workers are
// connecting. A worker that has just started can only infer that from several timeouts in a row.
func (c *reconnectSpread) recordTimeout() {
	c.timeouts++
	if c.window > 0 || (c.ttl == 0 && c.timeouts >= 3) {
		c.widenWindow(maxExtraTimeout)
	}
}

func (c *reconnectSpread) widenWindow(most time.Duration) {
	c.window = max(c.window, min(2*c.window, most), time.Second)
}

// maxDelay returns the longest delay before a connection attempt. It is shorter for a worker with
// leases, and shortest while a renewal can still save its builds.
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

// delayReconnect sleeps for a random time, so that workers do not all connect at once.
func (s *Session) delayReconnect(ctx context.Context) {
	_ = retry.Sleep(ctx, rand.N(s.maxReconnectDelay()+1))
}

// extraTimeout returns how much to extend timeouts under load. Giving up early would waste the node's
// work.
func (s *Session) extraTimeout() time.Duration { return min(s.maxReconnectDelay(), maxExtraTimeout) }
