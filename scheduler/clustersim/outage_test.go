//go:build linux

package clustersim

import (
	"fmt"
	"slices"
	"time"
)

// leaseTTLs has the default time to live of a lease, by profile.
var leaseTTLs = map[string]time.Duration{"local": 4 * time.Second, "default": 15 * time.Second, "wan": 30 * time.Second}

// beginWorkerOutage cuts workers off for longer than their leases, which no storm lasts. Either the worker of a
// build with a concurrency key must end that build itself, or all workers return with late results.
func (s *stage) beginWorkerOutage(d *dice) {
	l := s.level.(*clusterLevel)
	hasKey := d.chance(0.5)
	spec := newSpec(s.beats(2), false)
	if hasKey {
		spec = newHangingSpec(true)
	}
	j := l.submitSpec(spec)
	var builder *host
	for builder == nil && j.isOpen() {
		s.sleep(s.beats(0.2))
		builder = l.builds.findBuilder(fmt.Sprint(j.id))
	}
	if builder == nil {
		return
	}
	cutOff := []*host{builder}
	if !hasKey {
		cutOff = []*host{l.workers[0].host, l.workers[1].host}
	}
	isCut := func(p packet) bool { return slices.Contains(cutOff, p.from) || slices.Contains(cutOff, p.to) }
	outage := s.disturb("long outage of "+namesOf(cutOff), &filter{matches: isCut, drops: true})
	outage.outlastsStorms = true
	s.count("worker-outages")
	ttl := leaseTTLs[s.profile.Name]
	s.after(max(3*ttl, workerUserTimeout)+d.upTo(ttl), outage.end)
	s.sleep(pick(d, ttl/2, 3*ttl/2, 5*ttl/2)) // each election of a storm would give the leases their whole time again
}
