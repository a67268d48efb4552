package session

import (
	"slices"
	"testing"
	"time"
)

// epoch is the start time in tests that use no clock.
var epoch = time.Unix(1_000_000, 0)

func routeOf(addrs ...string) *route {
	r := newRoute(addrs, nil)
	r.addrs = slices.Clone(addrs) // in a known order
	return r
}

func wantTarget(t *testing.T, r *route, now time.Time, addr string, relay, immediately bool) dialTarget {
	t.Helper()
	s := r.nextTarget(now)
	if s.addr != addr || s.relay != relay || s.immediate != immediately {
		t.Fatalf("next: %+v, want %s relay=%v now=%v", s, addr, relay, immediately)
	}
	return s
}

func TestRouteCyclesWithoutLeader(t *testing.T) {
	r := routeOf("a", "b", "c")
	for _, addr := range []string{"a", "b", "c", "a"} {
		r.recordRedirect(wantTarget(t, r, epoch, addr, false, false), "", epoch)
	}
}

func TestRouteAsksForARelayOnlyWhenTheLeaderIsOutOfReach(t *testing.T) {
	r, now := routeOf("a", "b", "c"), epoch
	r.recordRedirect(wantTarget(t, r, now, "a", false, false), "c", now)
	r.recordFailure(wantTarget(t, r, now, "c", false, true), false, now) // it refused: it may just have died
	s := wantTarget(t, r, now, "b", false, false)
	r.recordRedirect(s, "c", now)
	now = now.Add(2 * time.Second)
	r.recordFailure(wantTarget(t, r, now, "c", false, true), false, now) // and still does
	s = wantTarget(t, r, now, "b", true, true)
	if s.leader != "c" {
		t.Errorf("leader of the relayed session: %q", s.leader)
	}
	r.recordConnected(s)
	r.recordLost(s, false, now)
	r.recordRedirect(wantTarget(t, r, now, "c", false, false), "", now) // the direct way is tried again
}

func TestRouteDoesNotWaitTwiceForABlackHole(t *testing.T) {
	r, now := routeOf("a", "b"), epoch
	r.recordRedirect(wantTarget(t, r, now, "a", false, false), "x", now)
	s := wantTarget(t, r, now, "x", false, true)
	if s.timeout != dialTimeout {
		t.Errorf("timeout %v at first", s.timeout)
	}
	r.recordFailure(s, true, now)
	r.recordFailure(wantTarget(t, r, now, "a", true, true), false, now) // the relay did not work
	r.recordRedirect(wantTarget(t, r, now, "b", false, false), "x", now)
	r.recordFailure(wantTarget(t, r, now, "b", true, true), false, now) // x is not tried within 5 s
	now = now.Add(directRetryDelay)
	r.recordRedirect(wantTarget(t, r, now, "a", false, false), "x", now)
	if s := wantTarget(t, r, now, "x", false, true); s.timeout != shortDialTimeout {
		t.Errorf("timeout %v for an address that was silent", s.timeout)
	}
}

func TestRouteBreaksALoopOfRedirects(t *testing.T) {
	r, now := routeOf("a", "b"), epoch
	r.recordRedirect(r.nextTarget(now), "b", now)
	pauses := 0
	for range 20 {
		s := r.nextTarget(now)
		if !s.immediate {
			pauses++
		}
		to := "a"
		if s.addr == "a" {
			to = "b"
		}
		r.recordRedirect(s, to, now)
	}
	if pauses < 4 {
		t.Errorf("%d pauses in 20 redirects", pauses)
	}
}

func TestRouteKeepsTheCapabilitysAddresses(t *testing.T) {
	r := routeOf("a", "b")
	r.setMembers([]string{"b", "c", "d"})
	r.setMembers([]string{"c", "e"})
	if want := []string{"a", "b", "c", "e"}; !slices.Equal(r.addrs, want) {
		t.Errorf("addresses: %v, want %v", r.addrs, want)
	}
	r.setMembers(nil)
	if len(r.addrs) != 4 {
		t.Errorf("a leader that names nobody changed them to %v", r.addrs)
	}
}

func TestBackoff(t *testing.T) {
	p := backoff{started: epoch}
	for range 100 {
		if d := p.nextDelay(epoch.Add(time.Second)); d > minBackoff || d < minBackoff/2 {
			t.Fatalf("pause during an election: %v", d)
		}
	}
	later := epoch.Add(minBackoffPeriod)
	for range 10 {
		p.nextDelay(later)
	}
	if d := p.nextDelay(later); d > maxBackoff || d < maxBackoff/2 {
		t.Errorf("pause in the long run: %v", d)
	}
	p.limit = 200 * time.Millisecond
	if d := p.nextDelay(later); d > p.limit {
		t.Errorf("pause over the cluster's cap: %v", d)
	}
}

func TestLogLimiter(t *testing.T) {
	var p logLimiter
	if !p.allowMessage("a", epoch) || p.allowMessage("a", epoch.Add(time.Second)) || !p.allowMessage("b", epoch) {
		t.Error("the same news came twice, or other news was held back")
	}
	if !p.allowMessage("a", epoch.Add(logRepeatInterval)) {
		t.Error("old news never comes again")
	}
}

func TestRouteRestoresFullDialTimeout(t *testing.T) {
	r, now := newRoute([]string{"far"}, nil), time.Unix(1000, 0)
	r.recordFailure(r.nextTarget(now), true, now)
	for range 5 {
		s := r.nextTarget(now)
		if s.timeout == dialTimeout {
			return
		}
		r.recordFailure(s, true, now)
	}
	t.Errorf("after one timeout, the node never gets more than %v", shortDialTimeout)
}
