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

	isBalancer bool // by the capability at the time of the hello
}

// route decides which address the worker tries next. That is the leader's address if a node has
// named the leader, and otherwise each known address in turn.
type route struct {
	given       []string // addresses from the current capability; never removed from addrs
	addrs       []string // all known addresses, in the order of their next turns
	preferred   string   // tried once before addrs; for example, the node that named the leader
	leader      string   // the leader's address, from a redirect
	unreachable string   // the leader's address, if the worker has given up on it since the last hello
}

func newRoute(given, known []string) *route {
	r := &route{}
	r.setGiven(given)
	r.addAddresses(known)
	return r
}

// setGiven sets the addresses from the capability. Addresses that were not known before are tried
// next, in random order.
func (r *route) setGiven(given []string) {
	r.given = given
	for _, i := range rand.Perm(len(given)) {
		if !slices.Contains(r.addrs, given[i]) {
			r.addrs = slices.Insert(r.addrs, 0, given[i])
		}
	}
}

// addAddresses appends the addresses that are not known yet, up to maxAddresses.
func (r *route) addAddresses(addrs []string) {
	for _, a := range addrs {
		if a != "" && len(r.addrs) < maxAddresses && !slices.Contains(r.addrs, a) {
			r.addrs = append(r.addrs, a)
		}
	}
}

// setMembers replaces the learnt addresses with addrs, the addresses of the cluster's current
// members. The capability's addresses stay.
func (r *route) setMembers(addrs []string) {
	if len(addrs) == 0 {
		return
	}
	r.addrs = slices.DeleteFunc(r.addrs, func(a string) bool {
		return !slices.Contains(addrs, a) && !slices.Contains(r.given, a)
	})
	r.addAddresses(addrs)
}

// candidates returns the addresses in the order in which the worker should try them.
func (r *route) candidates() []string {
	if r.preferred == "" {
		return r.addrs
	}
	return slices.Concat([]string{r.preferred}, r.addrs)
}

// recordTried moves addr to the end of the order, unless it was tried out of turn as the preferred
// address. Addresses that the worker had to skip keep their places. Otherwise a busy node, which
// delays the next dial, could make the worker skip the leader in every round.
func (r *route) recordTried(addr string) {
	if i := slices.Index(r.addrs, addr); i >= 0 && addr != r.preferred {
		r.addrs = slices.Concat(r.addrs[:i], r.addrs[i+1:], []string{addr})
	}
	r.preferred = ""
}

// giveUpLeader forgets the leader's address. The worker then goes back to the node that named this
// leader, which may know a newer one by now. With isUnreachable, the worker asks for a relay if
// that node names the same leader again.
func (r *route) giveUpLeader(isUnreachable bool) {
	if isUnreachable {
		r.unreachable = r.leader
	}
	r.leader = ""
}

// recordLost records that the session with the node at addr has ended. That node is tried last in
// the next round.
func (r *route) recordLost(addr string) {
	r.leader = ""
	r.preferred = ""
	next := slices.Index(r.addrs, addr) + 1
	r.addrs = slices.Concat(r.addrs[next:], r.addrs[:next])
}

// backoff decides how long to wait between connection attempts.
type backoff struct {
	started time.Time
	next    time.Duration
	limit   time.Duration // the leader's limit on a round of attempts; if 0, maxBackoff
}

const (
	minBackoff = 100 * time.Millisecond
	// minBackoffPeriod is how long the delay stays at minBackoff. It is longer than an election.
	minBackoffPeriod = 5 * time.Second
	maxBackoff       = time.Second
	refusedBackoff   = 10 * time.Second // after repeated persistent refusals
)

// nextDelay returns the time to wait before the next attempt. It is at most 100 ms while an
// election may be in progress. After that it grows until trying all addresses takes a second.
// Jitter keeps workers from retrying at the same moment.
func (b *backoff) nextDelay(now time.Time, addresses int) time.Duration {
	limit := maxBackoff
	if b.limit > 0 {
		limit = min(limit, b.limit)
	}
	if now.Sub(b.started) < minBackoffPeriod {
		b.next = minBackoff
	} else {
		b.next = max(min(2*b.next, limit/time.Duration(addresses)), minBackoff)
	}
	return jitter(b.next)
}

// jitter returns a random time between d/2 and d.
func jitter(d time.Duration) time.Duration {
	return d/2 + rand.N(d/2+1)
}
