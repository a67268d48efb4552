package leader

import (
	"fmt"
	"hash/fnv"
	"math"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
)

// A worker's leases expire one TTL after its last message. They last longer only if the silence may
// not be the worker's fault: after an election, after the TTL was shortened, after this process has
// stalled, and when so many workers are silent that this node may be the one that is cut off. That
// last delay is the partition grace: one more TTL, at most once in each silence.
//
// A single lease also expires if a connected worker leaves it out of its heartbeats for two TTLs.
// For the longer leases of at-most-once jobs, see leaseextension.go.

// roster tracks when each worker of a pool was last heard from, and decides whose leases expire. It
// has no clock: callers pass the time since the term began.
type roster struct {
	ttl               time.Duration // how long a lease outlives its worker's last message
	heartbeatInterval time.Duration // how often workers should send heartbeats
	workers           map[string]*workerState
	checkedAt         time.Duration // when checkSilence last ran
}

// workerState is the leader's record of one registered worker.
type workerState struct {
	name          string
	heardAt       atomic.Int64                  // time of its last message, as a time.Duration
	heardThisTerm bool                          // the worker has connected to this leader
	knownBefore   bool                          // the worker was registered before this term
	leases        map[fsm.LeaseID]bool          // true once the worker has reported starting the lease
	highestBegun  fsm.LeaseID                   // the highest lease that it has reported starting in this term
	unreported    map[fsm.LeaseID]time.Duration // leases missing from its heartbeats, and since when

	graceUntil    time.Duration // its leases do not expire before this time
	overtimeSince time.Duration // when its ordinary leases last expired while an at-most-once job kept its lease

	hadPartitionGrace bool          // it has had a partition grace in this term
	gracedSilence     time.Duration // the value of lastHeard when it last got that grace

	session    *session   // nil: not connected
	capability string     // id of the capability that it last connected with
	revoked    bool       // the capability is revoked, so the worker's remaining leases are ended
	pause      *fsm.Pause // set by an operator; nil: not paused

	// hasVanished means that its last session ended although it was not draining, or that it had
	// leases and never connected to this leader.
	hasVanished bool

	lastFeatures jobkind.Features // of its last session that has ended in this term
}

// silenceReport is the result of checkSilence.
type silenceReport struct {
	silent  []*workerState // workers that missed two heartbeats, and get no new jobs
	pastTTL []*workerState // silent for the whole TTL
	expired []*workerState // the subset of pastTTL whose leases must be expired
	// suspectPartition means that so many leases would expire at once that this node itself may be cut
	// off. Those leases have got the partition grace.
	suspectPartition bool
	census           silenceCensus // set only with suspectPartition
	orphans          []orphan
}

// orphan is a lease that is missing from the heartbeats of a live worker.
type orphan struct {
	worker *workerState
	lease  fsm.LeaseID
}

func newRoster(now time.Duration) *roster {
	return &roster{workers: map[string]*workerState{}, checkedAt: now}
}

// setTTL sets the lease TTL, and the heartbeat interval that follows from it. A worker learns
// of a change only at its next heartbeat, so a shorter TTL allows for one more of the former intervals.
func (r *roster) setTTL(ttl time.Duration) {
	if ttl < r.ttl {
		for _, m := range r.workers {
			m.graceUntil = max(m.graceUntil, m.lastHeard()+min(r.ttl, r.heartbeatInterval+ttl))
		}
	}
	r.ttl = ttl
	r.heartbeatInterval = min(ttl/5, 3*time.Second)
}

// getOrAdd returns the named worker, and adds it if necessary. A new worker counts as last heard at
// now, and its leases last at least for grace.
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

// keptWorkerWait is how long a job waits for a disconnected worker that has its kept directory.
const keptWorkerWait = 10 * time.Second

// mayReconnect reports whether a worker is not connected, but is likely to be soon.
func (r *roster) mayReconnect(name string, now time.Duration) bool {
	m, ok := r.workers[name]
	if !ok || m.session != nil {
		return false
	}
	return m.isAwaited(now) || now-m.lastHeard() < keptWorkerWait
}

// recordReportedLeases records which leases a heartbeat listed. A lease is normally missing only while
// its grant or its result is in flight.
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

// longAgo is earlier than any timeout reaches back. It is only half of the minimum, so that
// subtracting it from a time cannot overflow.
const longAgo time.Duration = math.MinInt64 / 2

// abandonLease makes the next checkSilence report a lease as an orphan, so that it expires. It is
// for a lease that the worker has forgotten or cannot run.
func (m *workerState) abandonLease(id fsm.LeaseID) { m.unreported[id] = longAgo }

// orphanTimeout is how long a lease may be missing from its worker's heartbeats.
func (r *roster) orphanTimeout() time.Duration { return 2 * r.ttl }

// appendOrphans appends the leases that a worker has not reported for too long.
func (r *roster) appendOrphans(m *workerState, now time.Duration, found []orphan) []orphan {
	for id, since := range m.unreported {
		if _, held := m.leases[id]; held && now-since > r.orphanTimeout() {
			found = append(found, orphan{m, id})
			m.unreported[id] = now // report it again later if expiring it fails
		}
	}
	return found
}

// leaseDeadline is when the worker's leases expire unless it is heard from again.
func (r *roster) leaseDeadline(m *workerState) time.Duration {
	return max(m.lastHeard()+r.ttl, m.graceUntil)
}

// silenceThreshold is how long after its last message a worker counts as silent: two and a half
// heartbeats.
func (r *roster) silenceThreshold() time.Duration { return 5 * r.heartbeatInterval / 2 }

func (r *roster) isSilent(m *workerState, now time.Duration) bool {
	return now-m.lastHeard() > r.silenceThreshold()
}

// deathNoticeLifetime is how long a worker is reported as dead.
const deathNoticeLifetime = 24 * time.Hour

// hasDied reports whether a worker has lately vanished, and has had time to connect again. An
// operator has already dealt with a worker that is paused or revoked.
func (r *roster) hasDied(m *workerState, now time.Duration) bool {
	isDealtWith := m.pause != nil || m.revoked
	if !m.hasVanished || m.session != nil || isDealtWith {
		return false
	}
	return r.isSilent(m, now) && now-m.lastHeard() < deathNoticeLifetime
}

// compensateStall extends the deadlines by any time during which this process did not run, because the
// workers' messages may still be waiting to be read.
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

// checkSilence finds silent workers and leases to expire. interval is how often it is called.
func (r *roster) checkSilence(now, interval time.Duration) silenceReport {
	r.compensateStall(now, interval)
	var v silenceReport
	mayNeedGrace := false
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
			mayNeedGrace = mayNeedGrace || m.mayBeExtended()
		}
	}
	if mayNeedGrace {
		r.extendIfManySilent(now, &v)
	}
	return v
}

// isExtended reports whether the worker's current silence has had its partition grace. Any later
// message ends that silence.
func (m *workerState) isExtended() bool {
	return m.hadPartitionGrace && m.gracedSilence == m.lastHeard()
}

func (m *workerState) mayBeExtended() bool { return !m.isExtended() && !m.isInOvertime() }

// silenceCensus says how far a silence has spread in a pool. It leaves out the workers that are in overtime.
type silenceCensus struct {
	allLeases     int
	silentLeases  int  // of silent workers that have had no partition grace yet
	silentWorkers int  // that have leases
	heardThisTerm bool // a worker with one of the silentLeases has connected to this leader
	hearsOthers   bool // some worker has connected to this leader, and is not silent
}

func (r *roster) takeCensus(now time.Duration) (c silenceCensus) {
	for _, m := range r.workers {
		if m.isInOvertime() {
			continue
		}
		c.allLeases += len(m.leases)
		switch {
		case !r.isSilent(m, now):
			c.hearsOthers = c.hearsOthers || m.heardThisTerm
		case len(m.leases) > 0:
			c.silentWorkers++
			if !m.isExtended() {
				c.silentLeases += len(m.leases)
				c.heardThisTerm = c.heardThisTerm || m.heardThisTerm
			}
		}
	}
	return c
}

// suggestsPartition reports whether this node may be the one that is cut off. That needs at least three silent
// leases, which are more than a third of the pool's. One silent worker is no such sign while another is heard.
func (c silenceCensus) suggestsPartition() bool {
	areMany := c.silentLeases >= 3 && c.silentLeases*3 > c.allLeases
	return areMany && (c.silentWorkers > 1 || !c.hearsOthers)
}

// callsForTransfer reports whether another leader might hear the silent workers. A follower would relay a
// single worker that is cut off only from this node. Workers that never connected in this term have been away
// since the election, so they have tried another leader already.
func (c silenceCensus) callsForTransfer() bool { return c.silentWorkers > 1 && c.heardThisTerm }

// extendIfManySilent gives the silent workers' leases one more TTL, if this node may be cut off.
func (r *roster) extendIfManySilent(now time.Duration, v *silenceReport) {
	census := r.takeCensus(now)
	if !census.suggestsPartition() {
		return
	}
	v.suspectPartition = true
	v.census = census
	var expired []*workerState
	for _, m := range v.expired {
		if !m.mayBeExtended() {
			expired = append(expired, m)
		}
	}
	v.expired = expired
	for _, m := range r.workers {
		if r.isSilent(m, now) && m.mayBeExtended() {
			m.hadPartitionGrace = true
			m.gracedSilence = m.lastHeard()
			m.graceUntil = now + r.ttl
		}
	}
}

// describeSilence says how long ago the worker was last heard from.
func (m *workerState) describeSilence(now time.Duration) string {
	ago := (now - m.lastHeard()).Round(100 * time.Millisecond)
	if !m.heardThisTerm {
		return fmt.Sprintf("has not been heard in the %v since the last election", ago)
	}
	return fmt.Sprintf("has not been heard for %v", ago)
}

// explainDeadline says when the leases of a silent worker expire.
func (r *roster) explainDeadline(m *workerState, now time.Duration) string {
	left := (r.leaseDeadline(m) - now).Round(100 * time.Millisecond)
	if left <= 0 {
		return fmt.Sprintf("the worker %s; its lease is about to expire", m.describeSilence(now))
	}
	text := fmt.Sprintf("the worker %s; its lease holds for another %v", m.describeSilence(now), left)
	if r.takeCensus(now).suggestsPartition() && !m.isExtended() {
		text += fmt.Sprintf(", and then for %v more if as many workers stay silent", r.ttl)
	}
	return text
}

// explainUnreported says when a lease expires that has been missing from several heartbeats.
func (r *roster) explainUnreported(m *workerState, id fsm.LeaseID, now time.Duration) []string {
	since, isMissing := m.unreported[id]
	if !isMissing || now-since <= r.silenceThreshold() {
		return nil
	}
	left := max(since+r.orphanTimeout()-now, 0).Round(100 * time.Millisecond)
	return []string{fmt.Sprintf("the worker does not report the job; its lease holds for another %v", left)}
}

// jitterFor returns a duration below most that is derived from a worker's name, so that the
// deadlines of different workers do not coincide.
func jitterFor(name string, most time.Duration) time.Duration {
	h := fnv.New32a()
	h.Write([]byte(name))
	return most * time.Duration(h.Sum32()%1024) / 1024
}
