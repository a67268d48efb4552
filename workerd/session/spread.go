package session

import (
	"math/rand/v2"
	"time"
)

const (
	// minAttemptDelay is how long an address has to answer before the worker tries the next one too.
	minAttemptDelay = 150 * time.Millisecond
	// minSilenceLimit is how long a dial may stay unanswered before the worker dials again, or asks for a relay.
	minSilenceLimit = time.Second
	// maxBusyDelay limits the delay of a worker that nodes reject because too many connect at once.
	maxBusyDelay = 30 * time.Second
	// maxExtraTimeout is roughly the nodes' handshake timeout.
	maxExtraTimeout = 4 * time.Second
	// dialLimitDelay is the longest delay of a simulated worker that Config.Dials has kept from dialling.
	dialLimitDelay = 4 * time.Second
	// spareSpeedup is how much sooner than in the whole window all workers can ask on open connections.
	spareSpeedup = 3
	// earlyTurnShare is the part of the window in which a worker first tries a handshake. Usually few need one.
	earlyTurnShare = 4
)

// reconnectSpread spreads the connection attempts of many workers over a window of time.
type reconnectSpread struct {
	window    time.Duration // the time that all workers need for a handshake each: the leader's value, or busyDelay
	ttl       time.Duration // lease TTL of the last session; 0: there was none
	busyDelay time.Duration // doubles whenever a node is busy; 0: none has been since the last session

	turn time.Time // before this time, the worker only asks on its open connections
	end  time.Time // of the window since the last session
	lost string    // the node of that session
}

// recordBusy records that a busy node has refused a handshake or a hello, and returns the longest delay before the next.
// A second refusal shows that many workers need a handshake, so they share the rest of the window.
func (c *reconnectSpread) recordBusy(isHandshake bool, now time.Time) time.Duration {
	isRepeated := c.busyDelay > 0
	c.busyDelay = min(max(2*c.busyDelay, time.Second), maxBusyDelay)
	c.window = max(c.window, c.busyDelay)
	if isHandshake && isRepeated {
		return max(c.busyDelay, c.window/earlyTurnShare, c.end.Sub(now))
	}
	return max(c.busyDelay, c.window/earlyTurnShare)
}

// recordSlowAnswer makes an idle worker more patient after a node has taken this long to answer, or has not
// answered a hello. The nodes may be overloaded by a large pool that is starting, and further attempts would add to
// that. A worker with leases keeps its short delays. The next heartbeat restores the leader's window.
func (s *Session) recordSlowAnswer(took time.Duration) {
	if !s.hasLeases() {
		attemptDelay := min(2*took, maxExtraTimeout)
		s.spread.window = max(s.spread.window, spareSpeedup*attemptDelay)
	}
}

// limitDelay shortens a delay for a worker with leases, and most while a renewal can still save its builds.
func (c *reconnectSpread) limitDelay(delay time.Duration, leases bool, unrenewed time.Duration) time.Duration {
	switch {
	case !leases:
		return delay
	case unrenewed < c.ttl:
		return min(delay, c.ttl/15, maxExtraTimeout)
	}
	return min(delay, maxExtraTimeout)
}

func (s *Session) hasLeases() bool { return len(s.host.Running()) > 0 || len(s.host.Results()) > 0 }

func (s *Session) limitDelay(delay time.Duration) time.Duration {
	return s.spread.limitDelay(delay, s.hasLeases(), Boottime()-s.Renewed())
}

// drawTurn chooses a random time for the worker's next handshake, and returns how far away it is.
func (s *Session) drawTurn(longest time.Duration) time.Duration {
	delay := rand.N(s.limitDelay(longest) + 1)
	s.spread.turn = time.Now().Add(delay)
	return delay
}

// claimHandshake reports whether the worker may dial addr now. If so, the caller must release its place in Config.Dials.
func (s *Session) claimHandshake(addr string) bool {
	if time.Now().Before(s.spread.turn) {
		return false
	}
	if !s.cfg.Dials.tryAcquire(addr) {
		s.drawTurn(dialLimitDelay)
		return false
	}
	return true
}

// spareDelay returns the time over which the workers spread their hellos on open connections.
func (s *Session) spareDelay() time.Duration {
	if s.hasLeases() {
		return s.limitDelay(s.spread.window / spareSpeedup / 5)
	}
	return s.spread.window / spareSpeedup
}

// firstPause returns how long a worker waits after the end of its session before it asks a node.
func (s *Session) firstPause() time.Duration { return rand.N(s.spareDelay() + 1) }

// needsProbe reports whether an open connection must answer a probe before it gets a hello. An idle worker of a
// very large pool waits as long for a probe as for a welcome, so a probe would only double the calls on the nodes.
func (s *Session) needsProbe(c *conn) bool {
	return c.missedHello || s.attemptDelay() < defaultTiming.welcomeTimeout
}

// helloPause returns the pause after a node has not led the worker to a leader.
func (s *Session) helloPause() time.Duration { return max(s.nextBackoff(), jitter(s.spareDelay())) }

// attemptDelay returns the time between two attempts. It is longer in a large pool, whose nodes are slow after an election.
func (s *Session) attemptDelay() time.Duration {
	if s.hasLeases() {
		return max(minAttemptDelay, s.spareDelay()/2)
	}
	return max(minAttemptDelay, s.spareDelay())
}

func (s *Session) silenceLimit() time.Duration { return max(minSilenceLimit, 2*s.attemptDelay()) }

// extraTimeout returns how much longer a welcome may take under load. Giving up early would waste the node's work.
func (s *Session) extraTimeout() time.Duration {
	return min(s.limitDelay(s.spread.window), maxExtraTimeout)
}
