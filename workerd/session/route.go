package session

import (
	"math/rand/v2"
	"slices"
	"time"
)

const (
	// dialTimeout is how long a connection may take to come up.
	dialTimeout = time.Second
	// shortDialTimeout replaces it for an address that has recently timed out.
	shortDialTimeout = 300 * time.Millisecond
	// failureRetention is how long a failure to reach an address is remembered.
	failureRetention = 30 * time.Second
	// directRetryDelay is how long after such a failure the worker uses a relay without retrying the
	// leader's address.
	directRetryDelay = 5 * time.Second
	// maxHops is how many redirects are followed without a pause.
	maxHops = 3
	// maxAddresses limits how many addresses a worker remembers.
	maxAddresses = 64
)

// dialTarget is the next connection to try.
type dialTarget struct {
	addr      string
	relay     bool   // ask the node to relay the session
	leader    string // with relay: the leader's address
	timeout   time.Duration
	immediate bool // follow at once, without a pause
}

// route decides which node to try next. It reads no clock: callers pass the time.
type route struct {
	given    []string // from the capability; never removed
	addrs    []string // all known addresses
	at       int
	leader   string // the leader's address, from a redirect
	via      string // the node that sent the redirect
	relay    bool   // ask via to relay the session
	hops     int
	failures map[string]dialFailures
}

// dialFailures records failures to reach an address.
type dialFailures struct {
	first, last time.Time
	timedOut    bool
	count       int
}

func newRoute(given, known []string) *route {
	r := &route{given: given, failures: map[string]dialFailures{}}
	r.addrs = slices.Clone(given)
	rand.Shuffle(len(r.addrs), func(i, j int) { r.addrs[i], r.addrs[j] = r.addrs[j], r.addrs[i] })
	r.addAddresses(known)
	return r
}

// addAddresses adds addresses.
func (r *route) addAddresses(addrs []string) {
	for _, a := range addrs {
		if a != "" && len(r.addrs) < maxAddresses && !slices.Contains(r.addrs, a) {
			r.addrs = append(r.addrs, a)
		}
	}
}

// setMembers replaces the learnt addresses with the current members'.
func (r *route) setMembers(addrs []string) {
	if len(addrs) == 0 {
		return
	}
	r.addrs = slices.DeleteFunc(r.addrs, func(a string) bool {
		return !slices.Contains(addrs, a) && !slices.Contains(r.given, a)
	})
	r.addAddresses(addrs)
}

// nextTarget returns what to try now.
func (r *route) nextTarget(now time.Time) dialTarget {
	s := r.chooseTarget()
	if m := r.failures[s.addr]; !m.last.IsZero() && now.Sub(m.last) < failureRetention && m.timedOut && m.count%4 != 0 { // a distant node needs the full time
		s.timeout = shortDialTimeout
	}
	s.immediate = s.immediate && r.hops < maxHops
	if s.immediate {
		r.hops++
	} else {
		r.hops = 0
	}
	return s
}

func (r *route) chooseTarget() dialTarget {
	switch {
	case r.relay:
		return dialTarget{addr: r.via, relay: true, leader: r.leader, timeout: dialTimeout, immediate: true}
	case r.leader != "":
		return dialTarget{addr: r.leader, timeout: dialTimeout, immediate: true}
	default:
		return dialTarget{addr: r.addrs[r.at%len(r.addrs)], timeout: dialTimeout}
	}
}

// advanceAddress discards the last redirect and moves on to the next address.
func (r *route) advanceAddress() {
	r.leader, r.via, r.relay = "", "", false
	r.at = (r.at + 1) % len(r.addrs)
}

// recordFailure records that the target could not be reached.
func (r *route) recordFailure(s dialTarget, timedOut bool, now time.Time) {
	if s.relay { // perhaps the node could not reach the leader
		r.advanceAddress()
		return
	}
	m := r.failures[s.addr]
	if now.Sub(m.last) > failureRetention {
		m = dialFailures{first: now}
	}
	m.last, m.timedOut = now, timedOut
	m.count++
	r.failures[s.addr] = m
	if s.addr == r.leader && r.via != s.addr && m.isUnreachable(now) {
		r.relay = true
		return
	}
	r.advanceAddress()
}

// recordBusy records that the target is busy. Only the leader is worth waiting for.
func (r *route) recordBusy(s dialTarget) {
	delete(r.failures, s.addr)
	if s.addr != r.leader {
		r.advanceAddress()
	}
}

// isUnreachable reports whether the leader seems alive but unreachable from this worker. A leader that
// has just died refuses connections, and other nodes soon stop redirecting to it.
func (m dialFailures) isUnreachable(now time.Time) bool {
	return m.timedOut || (m.count > 1 && now.Sub(m.first) > 4*shortDialTimeout)
}

// recordRedirect records a node's answer. leader is empty if the node knows none.
func (r *route) recordRedirect(s dialTarget, leader string, now time.Time) {
	if leader == "" || leader == s.addr || (s.relay && leader == s.leader) {
		r.advanceAddress()
		return
	}
	r.leader, r.via, r.relay = leader, s.addr, false
	if m, ok := r.failures[leader]; ok && now.Sub(m.last) < directRetryDelay && m.isUnreachable(now) {
		r.relay = true
	}
}

// recordConnected records that a session began.
func (r *route) recordConnected(s dialTarget) {
	if !s.relay {
		delete(r.failures, s.addr)
	}
	r.leader, r.via, r.relay, r.hops = "", "", false, 0
}

// recordLost records that a session ended. The next target is another node.
func (r *route) recordLost(s dialTarget, silent bool, now time.Time) {
	r.leader, r.via, r.relay = "", "", false
	if silent {
		r.failures[s.addr] = dialFailures{first: now, last: now, timedOut: true, count: 1}
	}
	if i := slices.Index(r.addrs, s.addr); i >= 0 {
		r.at = (i + 1) % len(r.addrs)
	}
}

// preferDirect makes the leader's own address the next target.
func (r *route) preferDirect(leader string) {
	delete(r.failures, leader)
	r.leader, r.via, r.relay = leader, leader, false
}

// backoff decides how long to wait between connection attempts.
type backoff struct {
	started time.Time
	next    time.Duration
	limit   time.Duration // 0: slowest
}

const (
	minBackoff       = 100 * time.Millisecond
	minBackoffPeriod = 5 * time.Second // an election takes less
	maxBackoff       = time.Second
	refusedBackoff   = 10 * time.Second // after repeated persistent refusals
)

// nextDelay returns the time to wait before the next attempt: up to 100 ms during a possible
// election, then growing up to a second. Jitter keeps workers apart.
func (p *backoff) nextDelay(now time.Time) time.Duration {
	limit := maxBackoff
	if p.limit > 0 {
		limit = min(limit, p.limit)
	}
	if now.Sub(p.started) < minBackoffPeriod {
		p.next = minBackoff
	} else {
		p.next = min(max(2*p.next, minBackoff), limit)
	}
	return jitter(p.next)
}

// jitter returns a random time between d/2 and d.
func jitter(d time.Duration) time.Duration {
	return d/2 + rand.N(d/2+1)
}
