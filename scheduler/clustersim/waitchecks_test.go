//go:build linux

package clustersim

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// waitCheck checks docs/reference/waits.md: beside a free worker, a job waits no longer than that table allows.
// From the leader's state it reads only where jobs are, how attempts have ended, and what operators have paused.
// The limits follow from the faults, the builds and the workers' logs; waitlimits_test.go has them.
type waitCheck struct {
	*clusterLevel
	isOff bool

	term        uint64
	termSince   time.Time
	stableSince time.Time // zero: the leader is not stable
	lastIndexes [2]uint64 // of the leader's log, at the last two inspections

	heardSince   map[*worker]time.Time // only the workers that the leader surely hears
	failures     map[*worker]*failureCount
	endSeen      map[fsm.LeaseID]time.Time // when a leader's state first showed the end of each attempt
	longest      map[string]time.Duration  // of the attempts with each cache hint
	hintsSeen    map[hintUse]bool
	lastUnderWay map[fsm.LeaseID]time.Time // when each lease was first seen, or last seen in an executor
	unexcused    map[fsm.JobID]unexcusedWait
}

// hintUse is a cache hint with which a worker has had a job.
type hintUse struct{ hint, worker string }

// unexcusedWait is a time in which a job has a free worker, and no deadline of the table lies ahead.
type unexcusedWait struct {
	since    time.Time
	lease    fsm.LeaseID // 0: the job has none
	attempts int
	allowed  time.Duration // the most that allowQueueing has said, for any of the free workers
}

// failureCount follows the failures of a worker's builds, for which jobs may avoid the worker.
type failureCount struct {
	excess       int // of failures over successes
	mayBeAvoided bool
}

func newWaitCheck(l *clusterLevel) *waitCheck {
	return &waitCheck{
		clusterLevel: l, heardSince: map[*worker]time.Time{}, failures: map[*worker]*failureCount{},
		endSeen: map[fsm.LeaseID]time.Time{}, longest: map[string]time.Duration{}, unexcused: map[fsm.JobID]unexcusedWait{},
		hintsSeen: map[hintUse]bool{}, lastUnderWay: map[fsm.LeaseID]time.Time{},
	}
}

// inspectWaits runs once in each heartbeat timeout.
func (c *waitCheck) inspectWaits() {
	leader := c.w.leader()
	if c.isOff || leader == nil {
		c.stableSince = time.Time{}
		return
	}
	state := serverOf(leader.proc).Store().Copy(nil)
	c.followLeader(leader)
	c.followWorkers()
	c.followAttempts(state)
	earlier := c.unexcused
	c.unexcused = map[fsm.JobID]unexcusedWait{}
	if pool, ok := state.Pool(poolName); !ok || pool.Pause != nil || c.stableSince.IsZero() {
		return
	}
	for j := range state.AllJobs() {
		if j.Pool == poolName && j.Outcome == nil && j.Cancel == nil {
			c.inspectWait(state, j, earlier[j.ID])
		}
	}
}

func (c *waitCheck) inspectWait(state *fsm.State, j *fsm.Job, wait unexcusedWait) {
	free := c.findFreeWorker(state, j)
	if free == nil || c.isExcused(state, j) {
		return
	}
	isSameWait := wait.lease == j.Lease && wait.attempts == len(j.Attempts) && !wait.since.Before(c.stableSince)
	if !isSameWait {
		wait = unexcusedWait{since: time.Now(), lease: j.Lease, attempts: len(j.Attempts)}
	}
	wait.allowed = max(wait.allowed, c.allowQueueing(j, free))
	c.unexcused[j.ID] = wait
	if waited := time.Since(wait.since); waited > wait.allowed+c.slack() {
		c.w.report("waits-in-vain", "job %v %s, although a worker has been free for %v, now %s", j.ID, describePlace(j), waited, free.name)
	}
}

func describePlace(j *fsm.Job) string {
	switch {
	case j.Running():
		return "stays on " + j.Worker()
	case j.Last() == nil:
		return "has not started"
	}
	return fmt.Sprintf("is %s after %s", fsm.StateName(j.State), j.Last().End())
}

// slack is the time for the leader's upkeep, a few commits, and the inspections themselves.
func (c *waitCheck) slack() time.Duration {
	return time.Second + c.w.beats(2) + 12*(c.w.latency+c.w.diskLatency)
}

// followLeader notes since when one leader has committed, without a fault of nodes or their links.
func (c *waitCheck) followLeader(leader *machine) {
	status := leader.node().Status()
	if status.Term != c.term {
		c.term = status.Term
		c.termSince = time.Now()
		c.stableSince = time.Time{}
		for _, count := range c.failures {
			count.mayBeAvoided = false
		}
	}
	commits := status.Applied >= c.lastIndexes[0]
	c.lastIndexes = [2]uint64{c.lastIndexes[1], status.LastIndex}
	isDisturbed := slices.ContainsFunc(c.w.faults, func(f *activeFault) bool {
		return f.kind.traits&sparesNodes == 0 && (f.ended.IsZero() || time.Since(f.ended) < maxRetransmitPause)
	})
	switch {
	case isDisturbed || !commits || !status.Leads || leader.scheduling.isShut():
		c.stableSince = time.Time{}
	case c.stableSince.IsZero():
		c.stableSince = time.Now()
	}
}

func (c *waitCheck) followWorkers() {
	for _, k := range c.workers {
		if !c.isHeard(k) {
			delete(c.heardSince, k)
		} else if c.heardSince[k].IsZero() {
			c.heardSince[k] = time.Now()
		}
	}
}

// isHeard reports whether a worker has a session with the leader that no fault can have broken.
func (c *waitCheck) isHeard(k *worker) bool {
	if k.proc == nil {
		return false
	}
	session := c.findLiveSession(k.proc)
	if session == nil || session.term != c.term {
		return false
	}
	return !slices.ContainsFunc(c.w.faults, func(f *activeFault) bool {
		if f.worker != k || f.kind.traits&silencesWorkers == 0 {
			return false
		}
		return f.ended.IsZero() || (session.begun.Before(f.ended) && time.Since(f.ended) < c.w.contactLimit())
	})
}

// followAttempts notes what has become of the attempts since the last inspection.
func (c *waitCheck) followAttempts(state *fsm.State) {
	for j := range state.AllJobs() {
		for i := range j.Attempts {
			a := &j.Attempts[i]
			if j.Pool != poolName || !c.endSeen[a.Lease].IsZero() {
				continue
			}
			c.hintsSeen[hintUse{j.Hint, a.Worker}] = true
			if c.lastUnderWay[a.Lease].IsZero() || c.visits.findVisit(a.Lease).isUnderWay() {
				c.lastUnderWay[a.Lease] = time.Now()
			}
			if a.Outcome == nil {
				continue
			}
			c.endSeen[a.Lease] = time.Now()
			c.longest[j.Hint] = max(c.longest[j.Hint], time.Duration(a.Ended-a.Started)*time.Millisecond)
			c.countFailure(c.findWorker(a.Worker), a.Outcome.Kind)
			if hasMoved(a) {
				c.w.count("moves")
			}
		}
	}
}

func hasMoved(a *fsm.Attempt) bool { return a.Outcome.GetServerWait() != nil }

// suspicionThreshold is one less than the manual's five failures: an inspection sees ends in no exact order.
const suspicionThreshold = 4

func (c *waitCheck) countFailure(k *worker, kind pb.OutcomeKind) {
	if c.failures[k] == nil {
		c.failures[k] = &failureCount{}
	}
	count := c.failures[k]
	switch kind {
	case pb.OutcomeKind_OUTCOME_SUCCEEDED:
		count.excess = max(count.excess-1, 0)
	case pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		count.excess++
		// The work of a job that lacks access succeeds elsewhere, which can get the worker blamed.
		lacks := len(c.visits.listVisits(k, func(v visit) bool { return v.hasLackedAccess }))
		count.mayBeAvoided = count.mayBeAvoided || max(count.excess, lacks) >= suspicionThreshold
	}
}

// findFreeWorker returns a worker that is heard, has room, and that the job has no reason to avoid; or nil.
func (c *waitCheck) findFreeWorker(state *fsm.State, j *fsm.Job) *worker {
	var avoided *worker
	mayPreferBusy := false
	for _, k := range c.workers {
		record, isKnown := state.Worker(poolName, k.name)
		isLongSilent := k.isSilenced() && time.Since(c.silentSince(k)) > c.w.contactLimit()
		if !isKnown || record.Pause != nil || isLongSilent || k.unready.Load() {
			continue
		}
		taken := max(record.Leases, len(c.visits.listVisits(k, visit.isUnderWay)))
		switch {
		case c.heardSince[k].IsZero(), taken >= workerSlots, j.Running() && j.Worker() == k.name:
			mayPreferBusy = true
		case c.mayAvoid(j, k):
			avoided = k
		default:
			return k
		}
	}
	if mayPreferBusy || j.Running() {
		return nil
	}
	return avoided
}

// mayAvoid reports whether a job may leave a free worker alone while another takes jobs.
func (c *waitCheck) mayAvoid(j *fsm.Job, k *worker) bool {
	if count := c.failures[k]; count != nil && count.mayBeAvoided {
		return true
	}
	return slices.ContainsFunc(j.Attempts, func(a fsm.Attempt) bool {
		kind := a.Outcome.GetKind()
		isOnlyLastResort := kind == pb.OutcomeKind_OUTCOME_WORKER_LOST || kind == pb.OutcomeKind_OUTCOME_WORKER_REVOKED || hasMoved(&a)
		return a.Worker == k.name && a.Outcome != nil && !isOnlyLastResort
	})
}
