package lead

import "time"

const (
	// reconnectTime is what one worker gets to reconnect in. Nodes admit somewhat more than that.
	reconnectTime = time.Second / 400
	// fewWorkers may all reconnect at once.
	fewWorkers = 100
)

// crowd lets the workers of a large cluster come back after an election one after the other.
type crowd struct {
	window   time.Duration // over which the workers are to spread their reconnects
	lastBack time.Duration // when a worker of an earlier leader last came back
}

// update counts the workers. If they are many, those that are not back yet may only be waiting for
// their turn: their leases hold until nobody has come back for a time to live.
func (c *crowd) update(pools map[string]*pool, now time.Duration) {
	workers := 0
	for _, p := range pools {
		for _, m := range p.roster.members {
			if c.window > 0 && m.known && !m.met {
				m.grace = max(m.grace, c.lastBack+p.roster.ttl)
			}
			if m.session != nil || m.awaited(now) {
				workers++
			}
		}
	}
	c.window = time.Duration(max(workers-fewWorkers, 0)) * reconnectTime
}
