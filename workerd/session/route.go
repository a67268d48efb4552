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
	// memory is how long a failure to reach an address is remembered.
	memory = 30 * time.Second
	// relayFor is how long after such a failure the worker uses a relay without trying
	// the leader's address again.
	relayFor = 5 * time.Second
	// maxHops is how many redirects are followed without a pause.
	maxHops = 3
	// maxAddresses limits how many addresses a worker remembers.
	maxAddresses = 64
)

// step is the next connection to try.
type step struct {
	addr    string
	relay   bool   // ask the node to relay the session
	leader  string // with relay: the leader's address
	timeout time.Duration
	now     bool // follow at once, without a pause
}

// route decides which node to try next. It reads no clock: callers pass the time.
type route struct {
	given  []string // from the capability; never removed
	addrs  []string // all known addresses
	at     int
	lead   string // the leader's address, as a node said
	via    string // the node that said so
	relay  bool   // ask via to relay the session
	hops   int
	misses map[string]miss
}

// miss records failures to reach an address.
type miss struct {
	first, last time.Time
	timedOut    bool
	count       int
}

func newRoute(given, known []string) *route {
	r := &route{given: given, misses: map[string]miss{}}
	r.addrs = slices.Clone(given)
	rand.Shuffle(len(r.addrs), func(i, j int) { r.addrs[i], r.addrs[j] = r.addrs[j], r.addrs[i] })
	r.learn(known)
	return r
}

// learn adds addresses.
func (r *route) learn(addrs []string) {
	for _, a := range addrs {
		if a != "" && len(r.addrs) < maxAddresses && !slices.Contains(r.addrs, a) {
			r.addrs = append(r.addrs, a)
		}
	}
}

// members replaces the learnt addresses with the current members'.
func (r *route) members(addrs []string) {
	if len(addrs) == 0 {
		return
	}
	r.addrs = slices.DeleteFunc(r.addrs, func(a string) bool {
		return !slices.Contains(addrs, a) && !slices.Contains(r.given, a)
	})
	r.learn(addrs)
}

// next returns what to try now.
func (r *route) next(now time.Time) step {
	s := r.choose()
	if m := r.misses[s.addr]; !m.last.IsZero() && now.Sub(m.last) < memory && m.timedOut && m.count%4 != 0 { // a distant node needs the full time
		s.timeout = shortDialTimeout
	}
	s.now = s.now && r.hops < maxHops
	if s.now {
		r.hops++
	} else {
		r.hops = 0
	}
	return s
}

func (r *route) choose() step {
	switch {
	case r.relay:
		return step{addr: r.via, relay: true, leader: r.lead, timeout: dialTimeout, now: true}
	case r.lead != "":
		return step{addr: r.lead, timeout: dialTimeout, now: true}
	default:
		return step{addr: r.addrs[r.at%len(r.addrs)], timeout: dialTimeout}
	}
}

// advance forgets what nodes said about the leader and moves on to the next address.
func (r *route) advance() {
	r.lead, r.via, r.relay = "", "", false
	r.at = (r.at + 1) % len(r.addrs)
}

// failed records that a step's node could not be reached.
func (r *route) failed(s step, timedOut bool, now time.Time) {
	if s.relay { // perhaps the node could not reach the leader
		r.advance()
		return
	}
	m := r.misses[s.addr]
	if now.Sub(m.last) > memory {
		m = miss{first: now}
	}
	m.last, m.timedOut = now, timedOut
	m.count++
	r.misses[s.addr] = m
	if s.addr == r.lead && r.via != s.addr && m.unreachable(now) {
		r.relay = true
		return
	}
	r.advance()
}

// busy records that a step's node has no time now. Only the leader is worth waiting for.
func (r *route) busy(s step) {
	delete(r.misses, s.addr)
	if s.addr != r.lead {
		r.advance()
	}
}

// unreachable tells a leader that this worker cannot reach from one that has just died. A
// dead one refuses connections, and other nodes soon stop naming it.
func (m miss) unreachable(now time.Time) bool {
	return m.timedOut || m.count > 1 && now.Sub(m.first) > 4*shortDialTimeout
}

// redirected records a node's answer. leader is empty if the node knows none.
func (r *route) redirected(s step, leader string, now time.Time) {
	if leader == "" || leader == s.addr || s.relay && leader == s.leader {
		r.advance()
		return
	}
	r.lead, r.via, r.relay = leader, s.addr, false
	if m, ok := r.misses[leader]; ok && now.Sub(m.last) < relayFor && m.unreachable(now) {
		r.relay = true
	}
}

// arrived records that a session began.
func (r *route) arrived(s step) {
	if !s.relay {
		delete(r.misses, s.addr)
	}
	r.lead, r.via, r.relay, r.hops = "", "", false, 0
}

// lost records that a session ended. The next step tries another node.
func (r *route) lost(s step, silent bool, now time.Time) {
	r.lead, r.via, r.relay = "", "", false
	if silent {
		r.misses[s.addr] = miss{first: now, last: now, timedOut: true, count: 1}
	}
	if i := slices.Index(r.addrs, s.addr); i >= 0 {
		r.at = (i + 1) % len(r.addrs)
	}
}

// direct makes the leader's own address the next step.
func (r *route) direct(leader string) {
	delete(r.misses, leader)
	r.lead, r.via, r.relay = leader, leader, false
}

// pacing decides how long to wait between connection attempts.
type pacing struct {
	started time.Time
	next    time.Duration
	cap     time.Duration // 0: slowest
}

const (
	quick     = 100 * time.Millisecond
	quickFor  = 5 * time.Second // an election takes less
	slowest   = time.Second
	slowPause = 10 * time.Second // after a refusal that only time can lift
)

// pause returns the time to wait before the next attempt: up to 100 ms during a possible
// election, then growing up to a second. Jitter keeps workers apart.
func (p *pacing) pause(now time.Time) time.Duration {
	limit := slowest
	if p.cap > 0 {
		limit = min(limit, p.cap)
	}
	if now.Sub(p.started) < quickFor {
		p.next = quick
	} else {
		p.next = min(max(2*p.next, quick), limit)
	}
	return jitter(p.next)
}

// jitter returns a random time between d/2 and d.
func jitter(d time.Duration) time.Duration {
	return d/2 + rand.N(d/2+1)
}
