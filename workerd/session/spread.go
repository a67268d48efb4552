package session

import (
	"context"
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
	// spareSpeedup divides the reconnect window for workers that use spare connections. They need
	// no handshake, so the nodes can take them that many times faster.
	spareSpeedup = 3
	// earlyTurnShare divides the reconnect window for a worker's first handshake, which falls in
	// the first quarter. That is safe because most workers have spare connections and need no
	// handshake.
	earlyTurnShare = 4
)

// reconnectSpread spreads the connection attempts of many workers over a window of time.
type reconnectSpread struct {
	// window is the time that the nodes need for one handshake with every worker. The leader sends
	// it, and busyDelay can raise it.
	window    time.Duration
	ttl       time.Duration // lease TTL of the last session, or 0 if there was none
	busyDelay time.Duration // doubles whenever a node is busy; reset to 0 by a new session

	turn time.Time // the worker may not dial before this time, but may use its open connections
	// delayedBy is the address whose trouble has set turn, or "" if turn holds for every address.
	delayedBy string
	end       time.Time // end of the window that began when the last session ended
	lost      string    // address of the last session's node
}

// recordBusy records that a busy node has refused a handshake or a hello, and returns the upper
// limit for the random delay before the next try. A repeated refusal of a handshake shows that many
// workers need one, so the limit then covers the rest of the reconnect window.
func (s *reconnectSpread) recordBusy(isHandshake bool, now time.Time) time.Duration {
	isRepeated := s.busyDelay > 0
	s.busyDelay = min(max(2*s.busyDelay, time.Second), maxBusyDelay)
	s.window = max(s.window, s.busyDelay)
	if isHandshake && isRepeated {
		return max(s.busyDelay, s.window/earlyTurnShare, s.end.Sub(now))
	}
	return max(s.busyDelay, s.window/earlyTurnShare)
}

// recordLeader ends the wait for a turn if a node other than the leader has caused it. Each node
// limits its own handshakes, so that wait protects nobody, and it can last for the whole window.
func (s *reconnectSpread) recordLeader(leader string) {
	if s.delayedBy != "" && s.delayedBy != leader {
		s.turn = time.Time{}
	}
}

// recordSlowAnswer widens an idle worker's reconnect window, and so slows its attempts, after a
// node has answered slowly or not answered a hello. The nodes may be overloaded by a large pool
// that is starting, and more attempts would add to the load. A worker with leases keeps its short
// delays. The next heartbeat restores the leader's window.
func (s *Session) recordSlowAnswer(took time.Duration) {
	if !s.hasLeases() {
		attemptDelay := min(2*took, maxExtraTimeout)
		s.spread.window = max(s.spread.window, spareSpeedup*attemptDelay)
	}
}

// limitDelay caps a reconnect delay if the worker has leases. unrenewed is the time since their
// last renewal. The cap is tighter while that is below the TTL, because reconnecting can then still
// save the builds.
func (s *reconnectSpread) limitDelay(delay time.Duration, leases bool, unrenewed time.Duration) time.Duration {
	switch {
	case !leases:
		return delay
	case unrenewed < s.ttl:
		return min(delay, s.ttl/15, maxExtraTimeout)
	}
	return min(delay, maxExtraTimeout)
}

func (s *Session) hasLeases() bool { return len(s.host.Running()) > 0 || len(s.host.Results()) > 0 }

func (s *Session) limitDelay(delay time.Duration) time.Duration {
	return s.spread.limitDelay(delay, s.hasLeases(), Boottime()-s.Renewed())
}

// delayNextDial chooses a random time, at most longest from now, before which the worker may not dial.
// It returns the delay until then. cause is the address that could not take the worker, or "".
func (s *Session) delayNextDial(cause string, longest time.Duration) time.Duration {
	delay := rand.N(s.limitDelay(longest) + 1)
	s.spread.turn = time.Now().Add(delay)
	s.spread.delayedBy = cause
	return delay
}

// acquireHandshake reports whether the worker may dial addr now. If so, the caller must release its place in Config.Dials.
func (s *Session) acquireHandshake(ctx context.Context, addr string) bool {
	if time.Now().Before(s.spread.turn) {
		return false
	}
	// A simulated worker waits in line for its place, unless it has other attempts to attend to, or
	// the line is for a node that may be frozen.
	if len(s.race.pending) == 0 && addr != s.spread.lost {
		return s.cfg.Dials.acquire(ctx, addr) == nil
	}
	if !s.cfg.Dials.tryAcquire(addr) {
		s.delayNextDial(addr, s.spread.window)
		return false
	}
	return true
}

// spareConnDelay returns the time over which the workers spread their hellos on open connections.
func (s *Session) spareConnDelay() time.Duration {
	if s.hasLeases() {
		return s.limitDelay(s.spread.window / spareSpeedup / 5)
	}
	return s.spread.window / spareSpeedup
}

// firstPause returns how long a worker waits after the end of its session before it asks a node.
func (s *Session) firstPause() time.Duration { return rand.N(s.spareConnDelay() + 1) }

// needsProbe reports whether an open connection must answer a probe before the worker sends its
// hello on it. An idle worker of a very large pool skips the probe. It would wait as long for the
// probe as for a welcome, so probing would only double the calls to the nodes.
func (s *Session) needsProbe(c *conn) bool {
	return c.missedHello || s.attemptDelay() < defaultTiming.welcomeTimeout
}

// helloPause returns the pause after a hello that got neither a session nor a usable redirect.
func (s *Session) helloPause() time.Duration { return max(s.nextBackoff(), jitter(s.spareConnDelay())) }

// attemptDelay returns the time between the starts of two connection attempts. It is longer in a
// large pool, because the nodes are then slow after an election.
func (s *Session) attemptDelay() time.Duration {
	if s.hasLeases() {
		return max(minAttemptDelay, s.spareConnDelay()/2)
	}
	return max(minAttemptDelay, s.spareConnDelay())
}

func (s *Session) silenceLimit() time.Duration { return max(minSilenceLimit, 2*s.attemptDelay()) }

// extraTimeout returns the time to add to welcomeTimeout in a large pool, whose nodes may be
// overloaded. Giving up early would waste the work that the node has already done.
func (s *Session) extraTimeout() time.Duration {
	return min(s.limitDelay(s.spread.window), maxExtraTimeout)
}
