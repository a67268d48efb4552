//go:build linux

package clustersim

import (
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// The figures of docs/reference/waits.md. They are written out, so that a change in the code shows.
const (
	moveDelay           = 15 * time.Second
	maxMoves            = 2
	killGrace           = 5 * time.Second
	firstBackoff        = time.Second
	unmeasuredCacheWait = 10 * time.Second
	electionGrace       = 10 * time.Second
	unreadyWait         = 2 * time.Minute
	stepWorkerWait      = 2 * time.Minute
)

// isExcused reports whether a job is at work, or in a wait that may still last.
func (c *waitCheck) isExcused(state *fsm.State, j *fsm.Job) bool {
	if j.Running() {
		return c.mayStayOnWorker(j)
	}
	mayAwaitReturn := j.Hint != "" && time.Since(c.termSince) < electionGrace
	return mayAwaitReturn || c.mayAwaitWorkerOfSteps(state, j) || c.mayAwaitArtifacts(j) || c.mayAwaitResult(j) || c.mayAwaitKey(state, j)
}

// allowQueueing returns how long the waits may take that follow all others: the back-off, and the waits for a
// cache and for an unready worker.
func (c *waitCheck) allowQueueing(j *fsm.Job, free *worker) (limit time.Duration) {
	if j.Running() {
		return 0
	}
	if last := j.Last(); last != nil && !hasMoved(last) {
		limit = firstBackoff << (min(len(j.Attempts), attemptLimit-1) - 1)
	}
	if j.Hint != "" && c.mayHaveCacheElsewhere(j.Hint, free) {
		limit += max(unmeasuredCacheWait, c.longest[j.Hint]) // a cache cannot save more than a build has taken
	}
	if c.mayAwaitUnreadyWorker(j, free) {
		limit += unreadyWait
	}
	return limit
}

// mayAwaitUnreadyWorker reports whether a job has lacked access on the free worker, and not yet on an unready one.
// It gets that wait once, so not after it has gone back to the free worker.
func (c *waitCheck) mayAwaitUnreadyWorker(j *fsm.Job, free *worker) bool {
	countLacks := func(k *worker) (lacks int) {
		for _, a := range j.Attempts {
			if a.Worker == k.name && a.Outcome.GetMachineFault() == pb.MachineFault_MACHINE_FAULT_NO_ACCESS {
				lacks++
			}
		}
		return lacks
	}
	return countLacks(free) == 1 && slices.ContainsFunc(c.workers, func(k *worker) bool { return k.unready.Load() && countLacks(k) == 0 })
}

func (c *waitCheck) mayHaveCacheElsewhere(hint string, free *worker) bool {
	return slices.ContainsFunc(c.workers, func(k *worker) bool { return k != free && c.hintsSeen[hintUse{hint, k.name}] })
}

// ttl is the longest lease time that the pool has had.
func (c *waitCheck) ttl() time.Duration { return max(leaseTTLs[c.w.profile.Name], c.w.longestTTL) }

// isWithin reports whether less than limit has passed since the given events, and since the leader has settled in.
func (c *waitCheck) isWithin(limit time.Duration, events ...time.Time) bool {
	settled := c.stableSince.Add(c.w.profile.Election + c.ttl()/10)
	return time.Since(slices.MaxFunc(append(events, settled), time.Time.Compare)) < limit
}

// silentSince returns the last moment at which a leader can have heard a worker that is silenced.
func (c *waitCheck) silentSince(k *worker) time.Time {
	since := k.silenced
	for _, f := range c.w.faults {
		if f.worker == k && f.kind.traits&silencesWorkers != 0 && f.ended.Add(maxRetransmitPause).After(since) {
			since = f.ended.Add(maxRetransmitPause) // what the fault has held back may arrive until then
		}
	}
	return since
}

func (c *waitCheck) mayStayOnWorker(j *fsm.Job) bool {
	k, v := c.findWorker(j.Worker()), c.visits.findVisit(j.Lease)
	switch {
	case k.isSilenced():
		return c.isWithin(c.limitSilence(j, k), c.silentSince(k))
	case c.heardSince[k].IsZero():
		return true // the leader may hear it or not
	case c.hasPackedArtifacts(j.Lease):
		return c.mayStillUpload(k, c.lastUnderWay[j.Lease])
	case !v.isUnderWay():
		return c.isWithin(2*c.ttl()+c.w.contactLimit()/5, c.heardSince[k], c.lastUnderWay[j.Lease])
	case v.awaitsServerSince.IsZero():
		return true
	}
	moves := len(slices.DeleteFunc(slices.Clone(j.Attempts), func(a fsm.Attempt) bool { return !hasMoved(&a) }))
	return moves >= maxMoves || time.Since(v.awaitsServerSince) < moveDelay
}

// limitSilence returns how long a silent worker may keep a job.
func (c *waitCheck) limitSilence(j *fsm.Job, silent *worker) time.Duration {
	limit := c.ttl()
	wasAnotherHeard := slices.ContainsFunc(c.workers, func(k *worker) bool {
		since := c.heardSince[k]
		return !since.IsZero() && since.Before(silent.silenced) && c.stableSince.Before(silent.silenced)
	})
	if !wasAnotherHeard {
		limit += c.ttl()
	}
	if j.AtMostOnce && j.Concurrency == "" {
		limit += c.ttl() + killGrace
	}
	return limit
}

// mayAwaitWorkerOfSteps reports whether a job is a later step of a CI job, whose worker is busy, or has not been away for long.
func (c *waitCheck) mayAwaitWorkerOfSteps(state *fsm.State, j *fsm.Job) bool {
	name := jobkind.KeptOn(j.Spec)
	if name == "" {
		return false
	}
	k := c.findWorker(name)
	if k.isSilenced() {
		return c.isWithin(stepWorkerWait+c.w.contactLimit()+c.ttl(), c.silentSince(k), time.UnixMilli(j.Submitted))
	}
	record, _ := state.Worker(poolName, name)
	return c.heardSince[k].IsZero() || k.unready.Load() || record.Pause != nil || record.Leases >= workerSlots
}

// mayAwaitArtifacts reports whether the worker of a job's last attempt may still be delivering artifacts.
func (c *waitCheck) mayAwaitArtifacts(j *fsm.Job) bool {
	last := j.Last()
	if last == nil {
		return false
	}
	v, k := c.visits.findVisit(last.Lease), c.findWorker(last.Worker)
	isEvicted := last.Outcome.Kind == pb.OutcomeKind_OUTCOME_EVICTED && !v.isDeployment()
	switch {
	case !c.hasPackedArtifacts(last.Lease), isEvicted, v.isForfeited:
		return false
	case k.isSilenced():
		return c.isWithin(c.ttl(), c.silentSince(k))
	case c.heardSince[k].IsZero():
		return true
	}
	return c.mayStillUpload(k, c.endSeen[last.Lease])
}

// hasPackedArtifacts reports whether the build of a lease has exited, and has artifacts to store.
func (c *waitCheck) hasPackedArtifacts(lease fsm.LeaseID) bool {
	b, _ := c.builds.findBuild(lease)
	return b.exit != pb.OutcomeKind_OUTCOME_UNSPECIFIED && b.task.Spec.Artifacts != nil
}

// mayStillUpload reports whether an upload of a worker that is heard may last until now. Its own limit is
// longer than any fault here, so it counts from the end of the last fault that could hold it up.
func (c *waitCheck) mayStillUpload(k *worker, began time.Time) bool {
	return k.uploadStalls > 0 || c.isWithin(faultAftermath+c.ttl(), began, k.uploadsResumed, c.heardSince[k])
}

// mayAwaitResult reports whether an at-most-once job may still get the result of an attempt that the cluster has ended.
func (c *waitCheck) mayAwaitResult(j *fsm.Job) bool {
	last := j.Last()
	if !j.AtMostOnce || last == nil || !wasEndedByCluster(last) || c.wasGivenBack(last) {
		return false
	}
	return c.isWithin(c.ttl()+killGrace, c.endSeen[last.Lease])
}

// wasGivenBack reports whether a worker has ended an attempt because of the git server, and has told the cluster in time.
func (c *waitCheck) wasGivenBack(a *fsm.Attempt) bool {
	isOnRecord := hasMoved(a) || a.Outcome.GetMachineFault() == pb.MachineFault_MACHINE_FAULT_NO_ACCESS
	return isOnRecord && c.visits.findVisit(a.Lease).hasGivenUpOnServer()
}

// mayAwaitKey reports whether a job's concurrency key may be taken, or be due to an earlier job.
func (c *waitCheck) mayAwaitKey(state *fsm.State, j *fsm.Job) bool {
	if j.Concurrency == "" {
		return false
	}
	for other := range state.AllJobs() {
		if other.Concurrency != j.Concurrency {
			continue
		}
		goesFirst := other.Running() || (other.Waiting() && other.ID < j.ID)
		if goesFirst || slices.ContainsFunc(other.Attempts, c.mayHoldKey) {
			return true
		}
	}
	return false
}

// mayHoldKey reports whether the build of an ended attempt may, for all that the cluster knows, still run.
func (c *waitCheck) mayHoldKey(a fsm.Attempt) bool {
	isRestart := a.Outcome.Kind == pb.OutcomeKind_OUTCOME_WORKER_RESTARTED
	b, _ := c.builds.findBuild(a.Lease)
	hasExited := b.exit != pb.OutcomeKind_OUTCOME_UNSPECIFIED
	// A late result replaces the outcome with which the cluster has ended the attempt.
	mayBeLate := hasExited && c.w.couldDelayTraffic(time.UnixMilli(a.Started), time.UnixMilli(a.Ended))
	switch {
	case c.wasGivenBack(&a):
		return false
	case wasEndedByCluster(&a), mayBeLate:
		return c.isWithin(c.ttl()+killGrace, c.endSeen[a.Lease])
	}
	return isRestart && c.isWithin(killGrace, c.endSeen[a.Lease])
}
