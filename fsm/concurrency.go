package fsm

import (
	"fmt"
	"iter"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// Jobs of a pool that have the same concurrency key share a limit on how many of them run at once. The
// limit must hold even if a worker loses contact. So such a job has a renewal timeout: its worker kills the
// build if the lease is not renewed for that long. If the cluster ends the lease, or the worker was
// restarted, the build may still run for a while. The ended attempt then holds the key: it counts against
// the limit until the leader frees the key with a FreePermit command.

// ConcurrencyLimit counts a pool's jobs with one concurrency key. It exists while any of them
// waits, runs or holds the key.
type ConcurrencyLimit struct {
	Pool    string
	Key     string
	Most    uint32 // how many jobs may run at once
	Waiting int
	Running int
	Held    int // ended leases whose workers may not have killed the job yet

	batch uint64 // the batch that made this copy of the record; see change.go
}

// Free returns how many more jobs with the key may start.
func (l *ConcurrencyLimit) Free() int { return int(l.Most) - l.Running - l.Held }

// ConcurrencyLimit returns the limit of a concurrency key.
func (s *State) ConcurrencyLimit(pool, key string) (*ConcurrencyLimit, bool) {
	return s.concurrency.get(&ConcurrencyLimit{Pool: pool, Key: key})
}

// Holds returns the attempts that still hold a concurrency key after their lease has ended, sorted
// by lease.
func (s *State) Holds() iter.Seq2[*Job, *Attempt] {
	return func(yield func(*Job, *Attempt) bool) {
		for lease := range s.holds.all() {
			if j, a, ok := s.Attempt(lease); ok && !yield(j, a) {
				return
			}
		}
	}
}

// changeConcurrency changes the counts of a job's concurrency key, if it has one.
func (s *State) changeConcurrency(j *Job, change func(*ConcurrencyLimit)) {
	if j.Concurrency == "" {
		return
	}
	key := &ConcurrencyLimit{Pool: j.Pool, Key: j.Concurrency, Most: j.AtMost}
	old, ok := s.concurrency.get(key)
	switch {
	case !ok:
		old = key
	case old.batch != s.batch: // readers may have the record of an earlier batch, so change a copy
		next := *old
		old = &next
	}
	old.batch = s.batch
	change(old)
	if old.Waiting+old.Running+old.Held == 0 {
		s.concurrency.del(old)
		return
	}
	s.concurrency.set(old)
}

func (l *ConcurrencyLimit) adjustCounts(state pb.JobState, delta int) {
	l.Waiting += delta * waitingCount(state)
	if state == pb.JobState_JOB_STATE_RUNNING {
		l.Running += delta
	}
}

// checkConcurrencyLimit refuses a job if other jobs with its key have a different limit.
func (s *State) checkConcurrencyLimit(j *Job) *Refusal {
	if j.Concurrency == "" {
		return nil
	}
	if m, ok := s.ConcurrencyLimit(j.Pool, j.Concurrency); ok && m.Most != j.AtMost {
		return refusal(Conflict,
			"concurrency key %s in pool %s is in use with a limit of %d; this job asks for %d: "+
				"submit it with the same limit, or after the other jobs have ended",
			quote(j.Concurrency), j.Pool, m.Most, j.AtMost)
	}
	return nil
}

// checkRunningLimits refuses a job if a limit prevents it from starting now.
func (s *State) checkRunningLimits(j *Job, renewalTimeout int64) *Refusal {
	p, _ := s.pools.get(j.Pool)
	limits := p.Limits()
	if limits.MaxRunning > 0 && p.Running >= int(limits.MaxRunning) {
		return refusal(Refused, "pool %s has reached its limit of running jobs: %d (--max-running)", p.Name, p.Running)
	}
	limit := int(limits.MaxRunningPerClient)
	if c, ok := s.Client(j.Client); ok {
		limit = c.limitsIn(p).MaxRunning
	}
	if limit > 0 {
		if h, ok := s.lookupShare(j.Pool, j.Client); ok && h.Running >= limit {
			return refusal(Refused, "client %s has reached its limit of running jobs in pool %s: %d", j.Client, j.Pool, h.Running)
		}
	}
	if j.Concurrency == "" {
		return nil
	}
	if m, ok := s.ConcurrencyLimit(j.Pool, j.Concurrency); ok && m.Free() <= 0 {
		return refusal(Refused,
			"concurrency key %s in pool %s has reached its limit of %s: "+
				"%d running, and %d that may still run on workers that lost contact", quote(j.Concurrency),
			j.Pool, countWithNoun(m.Most, "job"), m.Running, m.Held)
	}
	if renewalTimeout < MinLeaseTTL || renewalTimeout > MaxDuration {
		return refusal(Refused, "grant job %d: a job with a concurrency key needs a renewal timeout, and %d ms is out of range",
			j.ID, renewalTimeout)
	}
	// A new attempt would drop the record of the oldest, and with it that attempt's hold on the key.
	if len(j.Attempts) == MaxAttempts && j.Attempts[0].Held {
		return refusal(Refused, "too many lost attempts of job %d still hold its concurrency key", j.ID)
	}
	return nil
}

// holdConcurrencyKey makes an ended attempt keep its concurrency key if its worker may not have
// killed the build yet. next is the job's new record, and a must point into next.Attempts.
func (s *State) holdConcurrencyKey(next *Job, a *Attempt) {
	if next.Concurrency == "" || a.NeverStarted || !mayStillRun(a.Outcome.GetKind()) {
		return
	}
	a.Held = true
	s.holds.set(a.Lease, next.ID)
	s.changeConcurrency(next, func(m *ConcurrencyLimit) { m.Held++ })
}

// mayStillRun reports whether a build may still be running after its attempt ended with this
// outcome: the cluster ended it, or its worker was restarted.
func mayStillRun(kind pb.OutcomeKind) bool {
	return !isWorkerOutcome(kind) || kind == pb.OutcomeKind_OUTCOME_WORKER_RESTARTED
}

// freeConcurrencyKey releases a key that holdConcurrencyKey has kept, and ends the job's wait for a
// late result of the attempt.
func (s *State) freeConcurrencyKey(c *pb.FreePermit) Result {
	lease := LeaseID(c.GetLease())
	j, a, ok := s.Attempt(lease)
	if !ok {
		return refuse(NotFound, "lease %d is unknown: it never existed, or its job has been removed", lease)
	}
	r := Result{Job: j.ID, Lease: lease, Attempt: a.No, Worker: a.Worker}
	isAwaited := j.AwaitsResult() && !j.AwaitsArtifacts() && a.No == j.Last().No
	if isAwaited {
		s.stopAwaiting(j)
		j, _ = s.jobs.get(j.ID)
	}
	if !a.Held {
		r.Repeat = !isAwaited
		return r
	}
	next := cloneJobAndAttempts(j)
	for i := range next.Attempts {
		if next.Attempts[i].Lease == lease {
			next.Attempts[i].Held = false
		}
	}
	s.storeJob(j, next)
	s.holds.del(lease)
	s.changeConcurrency(next, func(m *ConcurrencyLimit) { m.Held-- })
	s.emitEvent(Event{Kind: ConcurrencyFreed, Job: j.ID, Attempt: a.No, Lease: lease, Pool: j.Pool, Worker: a.Worker, Client: j.Client})
	return r
}

// holdsConcurrencyKey reports whether an ended attempt of the job still holds its concurrency key.
func (j *Job) holdsConcurrencyKey() bool {
	return j.Concurrency != "" && slices.ContainsFunc(j.Attempts, func(a Attempt) bool { return a.Held })
}

// linkConcurrency counts a restored job towards its concurrency key.
func (b *builder) linkConcurrency(j *Job) error {
	if j.Concurrency == "" {
		return nil
	}
	if r := b.s.checkConcurrencyLimit(j); r != nil && (j.State != pb.JobState_JOB_STATE_SETTLED || j.holdsConcurrencyKey()) {
		return fmt.Errorf("job %d: %w", j.ID, r)
	}
	for i := range j.Attempts {
		if a := &j.Attempts[i]; a.Held {
			b.s.holds.set(a.Lease, j.ID)
			b.s.changeConcurrency(j, func(m *ConcurrencyLimit) { m.Held++ })
		}
	}
	if j.State != pb.JobState_JOB_STATE_SETTLED {
		b.s.changeConcurrency(j, func(m *ConcurrencyLimit) { m.adjustCounts(j.State, +1) })
	}
	return nil
}

func concurrencyLess(a, b *ConcurrencyLimit) bool {
	if a.Pool != b.Pool {
		return a.Pool < b.Pool
	}
	return a.Key < b.Key
}
