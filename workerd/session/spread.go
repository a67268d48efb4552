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
	// spareSpeedup is how much sooner a worker asks on a spare connection than it would open a new one.
	spareSpeedup = 8
)

// reconnectSpread spreads the connection attempts of many workers over a window of time.
type reconnectSpread struct {
	window   time.Duration // the leader's latest value, widened if nodes have been busy since
	ttl      time.Duration // lease TTL of the last session; 0: there was none
	timeouts int           // since a node last answered

	// Until its turn for a handshake, a worker only asks on its spare connections.
	turn time.Time
	end  time.Time // of the window since the last session
	lost string    // the node of that session
}

// recordBusy records that a busy node has rejected this worker.
// The first time, it only waits as long as a worker without spare connections: nodes of release 0.5.0
// admit no more than that, and the early workers may have taken the place of one whose turn it was.
func (c *reconnectSpread) recordBusy() {
	if c.window > 0 && !c.turn.IsZero() {
		c.turn = time.Time{}
		return
	}
	c.widenWindow(maxBusyWindow)
}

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

// spareDelay is like maxDelay, for an attempt on a spare connection.
func (c *reconnectSpread) spareDelay(leases bool, unrenewed time.Duration) time.Duration {
	delay := c.window / spareSpeedup
	if leases {
		delay /= 2
	}
	return min(delay, c.maxDelay(leases, unrenewed))
}

func (s *Session) hasLeases() bool { return len(s.host.Running()) > 0 || len(s.host.Results()) > 0 }

func (s *Session) maxReconnectDelay() time.Duration {
	return s.spread.maxDelay(s.hasLeases(), Boottime()-s.Renewed())
}

func (s *Session) maxSpareDelay() time.Duration {
	return s.spread.spareDelay(s.hasLeases(), Boottime()-s.Renewed())
}

// delayFirstReconnect draws the worker's turn after a session with the node at lost has ended. It sleeps
// for a part of that time.
func (s *Session) delayFirstReconnect(ctx context.Context, lost string) {
	now, delay := time.Now(), rand.N(s.maxReconnectDelay()+1)
	s.spread.turn, s.spread.end, s.spread.lost = now.Add(delay), now.Add(s.spread.window), lost
	_ = retry.Sleep(ctx, min(delay, rand.N(s.maxSpareDelay()+1)))
}

// delayReconnect sleeps for a random time, so that workers do not all connect at once.
func (s *Session) delayReconnect(ctx context.Context) {
	_ = retry.Sleep(ctx, rand.N(s.maxReconnectDelay()+1))
}

// delayNextHello sleeps while the nodes elect a leader. Asking a node again needs no handshake.
func (s *Session) delayNextHello(ctx context.Context) {
	if len(s.conns) == 0 { // the node is behind a load balancer
		s.delayReconnect(ctx)
		return
	}
	_ = retry.Sleep(ctx, jitter(s.maxSpareDelay()))
}

// awaitTurn waits until the worker may open a connection to the target, if it has none. It returns
// false if the worker should rather ask another node, or if ctx ends.
func (s *Session) awaitTurn(ctx context.Context, st dialTarget) bool {
	wait := time.Until(s.spread.turn)
	if wait <= 0 || s.conns[st.addr] != nil {
		return true
	}
	isNewLeader := st.addr == s.route.leader && st.addr != s.spread.lost
	if isNewLeader || len(s.conns) == 0 {
		return retry.Sleep(ctx, wait) == nil
	}
	if st.addr == s.route.leader { // the nodes have not noticed yet that it is gone, or it is not
		_ = retry.Sleep(ctx, min(wait, jitter(s.maxSpareDelay())))
	}
	return false
}

// extraTimeout returns how much to extend timeouts under load. Giving up early would waste the node's
// work.
func (s *Session) extraTimeout() time.Duration { return min(s.maxReconnectDelay(), maxExtraTimeout) }
