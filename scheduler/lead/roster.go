package lead

import (
	"fmt"
	"hash/fnv"
	"math"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/fsm"
)

// roster knows when each worker of a pool was last heard, and decides what follows from
// silence. It has no clock: callers pass the time since the term began.
type roster struct {
	ttl               time.Duration // a lease outlives its worker's silence by so much
	heartbeatInterval time.Duration // how often a worker is to be heard
	workers           map[string]*workerState
	checkedAt         time.Duration // when check was called last
}

// workerState is one registered worker.
type workerState struct {
	name          string
	heardAt       atomic.Int64                  // when, as a time.Duration
	heardThisTerm bool                          // it was heard in this term
	knownBefore   bool                          // to an earlier leader
	leases        map[fsm.LeaseID]bool          // and whether the worker has said that it began to run them
	unreported    map[fsm.LeaseID]time.Duration // leases that its heartbeats do not name, and since when

	graceUntil time.Duration // its leases hold at least until then
	extendedAt time.Duration // when it had been heard last as its silence was pardoned; 0: never

	session    *session   // nil: not connected
	capability string     // id of the one that it came with last
	revoked    bool       // that one is: what it still holds is taken back
	pause      *fsm.Pause // an operator's; nil: none
}

// silenceReport is what follows from the workers' silence.
type silenceReport struct {
	silent  []*workerState // missed two heartbeats: no new jobs for them
	pastTTL []*workerState // silent for the time to live
	expired []*workerState // of those, whose leases are to be given up
	// suspectPartition means that so many leases would expire at once that this node may be
	// cut off itself. The workers were pardoned for one more time to live.
	suspectPartition bool
	heardThisTerm    bool // it had heard some of those in this term
	leases           int  // how many
	orphans          []orphan
}

// orphan is a lease that its worker does not mention, although the worker is heard.
type orphan struct {
	worker *workerState
	lease  fsm.LeaseID
}

func newRoster(now time.Duration) *roster {
	return &roster{workers: map[string]*workerState{}, checkedAt: now}
}

// setTTL sets the pool's timeouts.
func (r *roster) setTTL(ttl time.Duration) {
	r.ttl = ttl
	r.heartbeatInterval = min(ttl/5, 3*time.Second)
}

// getOrAdd returns the member with a name. A new member counts as heard now, and its leases hold
// for grace.
func (r *roster) getOrAdd(name string, now, grace time.Duration) *workerState {
	m, ok := r.workers[name]
	if !ok {
		m = &workerState{name: name, graceUntil: now + grace, leases: map[fsm.LeaseID]bool{}, unreported: map[fsm.LeaseID]time.Duration{}}
		m.heardAt.Store(int64(now))
		r.workers[name] = m
	}
	return m
}

// markHeard records that the worker sent something.
func (m *workerState) markHeard(now time.Duration) { m.heardAt.Store(int64(now)) }

func (m *workerState) lastHeard() time.Duration { return time.Duration(m.heardAt.Load()) }

// isAwaited reports whether a worker may still be looking for this leader after the election.
func (m *workerState) isAwaited(now time.Duration) bool {
	return m.knownBefore && !m.heardThisTerm && now < m.graceUntil
}

// recordReportedLeases records which leases a heartbeat named. A lease that it does not name should be on its
// way to the worker, or its result on the way back.
func (m *workerState) recordReportedLeases(named []uint64, now time.Duration) {
	since := m.unreported
	m.unreported = make(map[fsm.LeaseID]time.Duration, len(since))
	for id := range m.leases {
		m.unreported[id] = now
		if at, ok := since[id]; ok {
			m.unreported[id] = at
		}
	}
	for _, id := range named {
		delete(m.unreported, fsm.LeaseID(id))
	}
}

// markLeaseBegun records that the worker has begun to run a lease, and reports whether that is new.
func (m *workerState) markLeaseBegun(lease uint64) (news bool) {
	if begun, held := m.leases[fsm.LeaseID(lease)]; held && !begun {
		m.leases[fsm.LeaseID(lease)] = true
		return true
	}
	return false
}

// abandonLease makes the next check give up a lease that the worker has run and no longer knows.
func (m *workerState) abandonLease(id fsm.LeaseID) { m.unreported[id] = math.MinInt64 / 2 }

// appendOrphans lists the leases that a worker has not named for two times to live.
func (r *roster) appendOrphans(m *workerState, now time.Duration, found []orphan) []orphan {
	for id, since := range m.unreported {
		if _, held := m.leases[id]; held && now-since > 2*r.ttl {
			found = append(found, orphan{m, id})
			m.unreported[id] = now // if giving it up fails
		}
	}
	return found
}

// leaseDeadline is when the member's leases expire unless it is heard again.
func (r *roster) leaseDeadline(m *workerState) time.Duration {
	return max(m.lastHeard()+r.ttl, m.graceUntil)
}

// silenceThreshold is how long a worker may go unheard before it counts as silent: two and a half
// heartbeats.
func (r *roster) silenceThreshold() time.Duration { return 5 * r.heartbeatInterval / 2 }

func (r *roster) isSilent(m *workerState, now time.Duration) bool {
	return now-m.lastHeard() > r.silenceThreshold()
}

// compensateStall extends the deadlines by the time in which this process did not run: the workers'
// messages may still wait to be read.
func (r *roster) compensateStall(now, interval time.Duration) {
	lost := now - r.checkedAt - interval
	r.checkedAt = now
	if lost < 2*interval {
		return
	}
	for _, m := range r.workers {
		m.graceUntil = max(m.graceUntil, r.leaseDeadline(m)+lost)
	}
}

// checkSilence returns what follows from the workers' silence. interval is how often it is called.
func (r *roster) checkSilence(now, interval time.Duration) silenceReport {
	r.compensateStall(now, interval)
	var v silenceReport
	suspicious := false
	for _, m := range r.workers {
		if m.session != nil && r.isSilent(m, now) {
			v.silent = append(v.silent, m)
		}
		if m.session != nil {
			v.orphans = r.appendOrphans(m, now, v.orphans)
		}
		if now < r.leaseDeadline(m) {
			continue
		}
		v.pastTTL = append(v.pastTTL, m)
		if len(m.leases) > 0 {
			v.expired = append(v.expired, m)
			suspicious = suspicious || !m.isExtended()
		}
	}
	if suspicious {
		r.extendIfManySilent(now, &v)
	}
	return v
}

func (m *workerState) isExtended() bool { return m.extendedAt != 0 && m.extendedAt == m.lastHeard()+1 }

// countSilentLeases counts the leases of workers that are silent and have not been
// pardoned. Many are more than a third of the pool's leases, and at least three.
func (r *roster) countSilentLeases(now time.Duration) (leases int, met, many bool) {
	all := 0
	for _, m := range r.workers {
		all += len(m.leases)
		if r.isSilent(m, now) && !m.isExtended() {
			leases += len(m.leases)
			met = met || m.heardThisTerm && len(m.leases) > 0
		}
	}
	return leases, met, leases >= 3 && leases*3 > all
}

// extendIfManySilent pardons the silent workers for one more time to live, if there are many.
func (r *roster) extendIfManySilent(now time.Duration, v *silenceReport) {
	silent, met, many := r.countSilentLeases(now)
	if !many {
		return
	}
	v.suspectPartition, v.heardThisTerm, v.leases = true, met, silent
	var over []*workerState
	for _, m := range v.expired {
		if m.isExtended() {
			over = append(over, m)
		}
	}
	v.expired = over
	for _, m := range r.workers {
		if r.isSilent(m, now) && !m.isExtended() {
			m.extendedAt = m.lastHeard() + 1
			m.graceUntil = now + r.ttl
		}
	}
}

// describeSilence says how long a member has not been heard.
func (m *workerState) describeSilence(now time.Duration) string {
	ago := (now - m.lastHeard()).Round(100 * time.Millisecond)
	if !m.heardThisTerm {
		return fmt.Sprintf("has not been heard in the %v since the last election", ago)
	}
	return fmt.Sprintf("has not been heard for %v", ago)
}

// explainDeadline says how long the leases of a silent member still hold.
func (r *roster) explainDeadline(m *workerState, now time.Duration) string {
	left := (r.leaseDeadline(m) - now).Round(100 * time.Millisecond)
	if left <= 0 {
		return fmt.Sprintf("the worker %s; its lease is about to expire", m.describeSilence(now))
	}
	text := fmt.Sprintf("the worker %s; its lease holds for another %v", m.describeSilence(now), left)
	if _, _, many := r.countSilentLeases(now); many && !m.isExtended() {
		text += fmt.Sprintf(", and then for %v more if as many workers stay silent", r.ttl)
	}
	return text
}

// jitterFor returns a part of most that depends on the name, so that deadlines do not all fall
// together.
func jitterFor(name string, most time.Duration) time.Duration {
	h := fnv.New32a()
	h.Write([]byte(name))
	return most * time.Duration(h.Sum32()%1024) / 1024
}
