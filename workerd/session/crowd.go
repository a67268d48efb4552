package session

import (
	"math/rand/v2"
	"time"
)

// maxBusyWindow bounds the pauses of a worker that nodes turn away because too many connect at once.
const maxBusyWindow = 30 * time.Second

// maxSlack is about what nodes allow for a handshake.
const maxSlack = 4 * time.Second

// crowd spreads the attempts of many workers to connect over a window of time.
type crowd struct {
	window   time.Duration // as the leader said last, or longer if nodes have been busy since
	beat     time.Duration // between heartbeats in the last session; 0: there was none
	timeouts int           // since a node last answered
}

// busy records that a node has turned this worker away for now.
func (c *crowd) busy() {
	c.window = max(c.window, min(2*c.window, maxBusyWindow), time.Second)
}

// slow records that a node has not answered in time. It counts as busy in a crowd, which a worker
// that has just started can only tell from several timeouts in a row.
func (c *crowd) slow() {
	if c.timeouts++; c.window > 0 || c.beat == 0 && c.timeouts >= 3 {
		c.busy()
	}
}

// slack is how much longer than usual a node may take. A worker that gave up would waste the node's work.
func (c *crowd) slack() time.Duration { return min(c.window, maxSlack) }

// pause returns how long to wait before a node is asked. A worker with leases must renew them, so
// it comes within one heartbeat.
func (c *crowd) pause(leases bool) time.Duration {
	if leases {
		return rand.N(min(c.window, max(c.beat, time.Second)) + 1)
	}
	return rand.N(c.window + 1)
}
