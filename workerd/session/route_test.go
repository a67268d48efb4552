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
	r.setGiven([]string{"reloaded"})
	r.setMembers([]string{"c"})
	if want := []string{"reloaded", "c"}; !slices.Equal(r.addrs, want) {
		t.Errorf("addresses after a reload: %v, want %v", r.addrs, want)
	}
}

func TestBackoff(t *testing.T) {
	p := backoff{started: epoch}
	for range 100 {
		if d := p.nextDelay(epoch.Add(time.Second), 1); d > minBackoff || d < minBackoff/2 {
			t.Fatalf("pause during an election: %v", d)
		}
	}
	later := epoch.Add(minBackoffPeriod)
	for range 10 {
		p.nextDelay(later, 1)
	}
	if d := p.nextDelay(later, 1); d > maxBackoff || d < maxBackoff/2 {
		t.Errorf("pause in the long run: %v", d)
	}
	p.limit = 200 * time.Millisecond
	if d := p.nextDelay(later, 1); d > p.limit {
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
