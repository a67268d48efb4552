package leader

import (
	"fmt"
	"testing"
	"time"
)

func TestLeasesHoldWhileManyWorkersReconnect(t *testing.T) {
	t.Parallel()
	const ttl, coming = 15 * time.Second, time.Minute
	for workers, want := range map[int]struct{ window, expiry time.Duration }{
		10:   {0, ttl},
		2100: {5 * time.Second, coming + ttl},
	} {
		r := newHeartbeatTracker(0)
		r.setTTL(ttl)
		for i := range workers {
			r.getOrAdd(fmt.Sprint(i), 0, ttl).knownBefore = true
		}
		r.workers["0"].leases[1] = true
		var c reconnectPacer
		pools := map[string]*pool{"p": {heartbeats: r}}
		c.updateWindow(pools, 0)
		if c.window != want.window {
			t.Errorf("%d workers get a window of %v", workers, c.window)
		}
		var now time.Duration
		for ; now < time.Hour && len(r.checkSilence(now, time.Second).expired) == 0; now += time.Second {
			c.lastReconnect = min(now, coming)
			c.updateWindow(pools, now)
		}
		if now != want.expiry {
			t.Errorf("among %d workers, a lost one keeps its lease for %v, want %v", workers, now, want.expiry)
		}
	}
}
