package lead

import "time"

const (
	// reconnectSpacing is what one worker gets to reconnect in. Nodes admit somewhat more than that.
	reconnectSpacing = time.Second / 400
	// reconnectBurst may all reconnect at once.
	reconnectBurst = 100
)

// reconnectPacer lets the workers of a large cluster come back after an election one after the other.
type reconnectPacer struct {
	window        time.Duration // over which the workers are to spread their reconnects
	lastReconnect time.Duration // when a worker of an earlier leader last came back
}

// updateWindow counts the workers. If they are many, those that are not back yet may only be waiting for
// their turn: their leases hold until nobody has come back for a time to live.
func (c *reconnectPacer) updateWindow(pools map[string]*pool, now time.Duration) {
	workers := 0
	for _, p := range pools {
		for _, m := range p.roster.workers {
			if c.window > 0 && m.knownBefore && !m.heardThisTerm {
				m.graceUntil = max(m.graceUntil, c.lastReconnect+p.roster.ttl)
			}
			if m.session != nil || m.isAwaited(now) {
				workers++
			}
		}
	}
	c.window = time.Duration(max(workers-reconnectBurst, 0)) * reconnectSpacing
}
