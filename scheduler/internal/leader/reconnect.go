package leader

import "time"

const (
	// reconnectSpacing is the time allotted to each reconnecting worker. Nodes accept a slightly higher
	// rate.
	reconnectSpacing = time.Second / 400
	// reconnectBurst is how many workers may reconnect at once.
	reconnectBurst = 100
)

// reconnectPacer staggers the reconnects of a large cluster's workers after an election.
type reconnectPacer struct {
	window        time.Duration // the time over which workers should spread their reconnects
	lastReconnect time.Duration // when a worker known to an earlier leader last reconnected
}

// updateWindow sizes the window for the number of workers. In a large cluster, a missing worker may
// just be waiting for its turn, so its leases are kept until no worker has reconnected for one TTL.
func (r *reconnectPacer) updateWindow(pools map[string]*pool, now time.Duration) {
	workers := 0
	for _, p := range pools {
		for _, m := range p.heartbeats.workers {
			if r.window > 0 && m.knownBefore && !m.heardThisTerm {
				m.graceUntil = max(m.graceUntil, r.lastReconnect+p.heartbeats.ttl)
			}
			if m.session != nil || m.isAwaited(now) {
				workers++
			}
		}
	}
	r.window = time.Duration(max(workers-reconnectBurst, 0)) * reconnectSpacing
}
