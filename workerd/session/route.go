package session

import (
	"math/rand/v2"
	"slices"
	"time"
)

// maxAddresses limits how many addresses a worker learns.
const maxAddresses = 64

// dialTarget is the node that gets the next hello.
type dialTarget struct {
	addr   string
	relay  bool   // ask the node to relay the session
	leader string // with relay: the leader's address
}

// route decides which address is the most promising: the leader's if a node has named it, and otherwise each in turn.
type route struct {
	given       []string // from the current capability; never removed
	addrs       []string // all known addresses
	at          int      // the place in addrs whose turn is next
	preferred   string   // comes once before that, such as the node that has named the leader
	leader      string   // the leader's address, from a redirect
	unreachable string   // the leader's address, if the worker has given up on it since the last hello
}

func newRoute(given, known []string) *route {
	r := &route{}
	r.setGiven(given)
	r.addAddresses(known)
	return r
}

// setGiven takes the addresses of the capability. New ones come next, in a random order.
func (r *route) setGiven(given []string) {
	r.given = given
	for _, i := range rand.Perm(len(given)) {
		if !slices.Contains(r.addrs, given[i]) {
			r.addrs, r.at = slices.Insert(r.addrs, 0, given[i]), 0
		}
	}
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

// nextAddress returns the address whose turn it is.
func (r *route) nextAddress() string {
	addr := r.preferred
	if addr == "" {
		addr = r.addrs[r.at%len(r.addrs)]
		r.at = (r.at + 1) % len(r.addrs)
	}
	r.preferred = ""
	return addr
}

// giveUpLeader makes the worker ask the node again that has named the leader, which may know a newer one by now.
func (r *route) giveUpLeader(isUnreachable bool) {
	if isUnreachable {
		r.unreachable = r.leader
	}
	r.leader = ""
}

// recordLost records that the session with a node has ended. That node's turn comes last.
func (r *route) recordLost(addr string) {
	r.leader, r.preferred = "", ""
	r.at = slices.Index(r.addrs, addr) + 1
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
// election, then growing until a round of all addresses takes a second. Jitter keeps workers apart.
func (p *backoff) nextDelay(now time.Time, addresses int) time.Duration {
	limit := maxBackoff
	if p.limit > 0 {
		limit = min(limit, p.limit)
	}
	if now.Sub(p.started) < minBackoffPeriod {
		p.next = minBackoff
	} else {
		p.next = max(min(2*p.next, limit/time.Duration(addresses)), minBackoff)
	}
	return jitter(p.next)
}

// jitter returns a random time between d/2 and d.
func jitter(d time.Duration) time.Duration {
	return d/2 + rand.N(d/2+1)
}
