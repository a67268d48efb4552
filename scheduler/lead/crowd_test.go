package lead

import (
	"fmt"
	"testing"
	"time"
)

func TestLeasesHoldWhileACrowdComesBack(t *testing.T) {
	const ttl, coming = 15 * time.Second, time.Minute
	for workers, want := range map[int]struct{ window, expiry time.Duration }{
		10:   {0, ttl},
		2100: {5 * time.Second, coming + ttl},
	} {
		r := newRoster(0)
		r.tune(ttl)
		for i := range workers {
			r.enlist(fmt.Sprint(i), 0, ttl).known = true
		}
		r.members["0"].leases[1] = true
		var c crowd
		pools := map[string]*pool{"p": {roster: r}}
		if c.update(pools, 0); c.window != want.window {
			t.Errorf("%d workers get a window of %v", workers, c.window)
		}
		var now time.Duration
		for ; now < time.Hour && len(r.check(now, time.Second).over) == 0; now += time.Second {
			c.lastBack = min(now, coming)
			c.update(pools, now)
		}
		if now != want.expiry {
			t.Errorf("among %d workers, a lost one keeps its lease for %v, want %v", workers, now, want.expiry)
		}
	}
}
