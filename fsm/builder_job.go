package fsm

import (
	"errors"
	"fmt"

	"github.com/weirbuild/weir/proto/pb"
)

// addJob adds a job with its attempts and leases, and updates the counts of its pool, share and
// worker.
func (b *builder) addJob(j *Job) error {
	if err := j.validateRecord(b.s); err != nil {
		return fmt.Errorf("job %d: %w", j.ID, err)
	}
	if last, _, ok := b.s.jobs.max(); ok && last >= j.ID {
		return misplacedError("job " + j.ID.String())
	}
	p, _ := b.s.pools.get(j.Pool)
	p.adjustCounts(j.State, +1)
	for i := range j.Attempts {
		lease := j.Attempts[i].Lease
		if other, taken := b.s.leases.get(lease); taken {
			return fmt.Errorf("job %d has lease %d of job %d", j.ID, lease, other)
		}
		b.s.leases.set(lease, j.ID)
	}
	b.s.jobs.set(j.ID, j)
	b.s.addClientJob(j.Client, j.ID)
	b.s.linkJob(j)
	b.s.countPins(j, +1)
	if err := b.linkConcurrency(j); err != nil {
		return err
	}
	if j.State == pb.JobState_JOB_STATE_SETTLED {
		return nil
	}
	h, ok := b.s.Share(j.Pool, j.Client)
	if !ok {
		return fmt.Errorf("job %d: client %s has no share in pool %s", j.ID, j.Client, j.Pool)
	}
	h.adjustCounts(j.State, +1)
	if j.Waiting() {
		b.s.hints.countPending(j.Pool, j.Hint, +1)
		return nil
	}
	return b.countAtWorker(j)
}

// countAtWorker adds a running job to its worker's counts of leases and used slots.
func (b *builder) countAtWorker(j *Job) error {
	a := j.Last()
	w, ok := b.s.Worker(j.Pool, a.Worker)
	if !ok || w.Key != *a.Key {
		return fmt.Errorf("job %d is held by worker %s, which is not registered with that instance key", j.ID, a.Worker)
	}
	w.addLease(j)
	return nil
}

// internStrings makes a restored job share strings with the records that it refers to.
func (b *builder) internStrings(j *Job) {
	if p, ok := b.s.pools.get(j.Pool); ok {
		j.Pool = p.Name
	}
	if c, ok := b.s.Client(j.Client); ok {
		j.Client = c.Name
	}
	for i := range j.Attempts {
		if w, ok := b.s.Worker(j.Pool, j.Attempts[i].Worker); ok {
			j.Attempts[i].Worker = w.Name
			if *j.Attempts[i].Key == w.Key {
				j.Attempts[i].Key = w.key
			}
		}
	}
	j.Hint = b.s.hints.intern(j.Pool, j.Hint)
}

// validateRecord checks a job, alone and against the counters of the state.
func (j *Job) validateRecord(s *State) error {
	if j.ID == 0 || j.ID > s.lastJob {
		return fmt.Errorf("the newest job is %d", s.lastJob)
	}
	if _, ok := s.pools.get(j.Pool); !ok {
		return fmt.Errorf("there is no pool %s", quote(j.Pool))
	}
	areNumbersValid := j.Slots >= 1 && j.Slots <= MaxSlots && j.Charge >= 0
	isTooLarge := len(j.Spec) > MaxSpecBytes || len(j.Sealed) > MaxSealedBytes || len(j.Attempts) > MaxAttempts
	if !areNumbersValid || isTooLarge {
		return errors.New("a number or size is out of range")
	}
	if j.RequestKey != "" {
		if err := ValidateRequestKey(j.RequestKey); err != nil {
			return err
		}
	}
	if err := errors.Join(ValidateName("client", j.Client), ValidateHint(j.Hint),
		ValidateAbout(j.About), ValidateLabels(labelsPB(j.Labels))); err != nil {
		return err
	}
	if err := validateTimes("it", j.Submitted, j.FairStart, j.NotBefore, j.Settled, j.Charge, j.WaitLimit); err != nil {
		return err
	}
	if err := validateJobRules(j.Concurrency, j.AtMost, j.Priority, j.RetryExits); err != nil {
		return err
	}
	if err := j.validateAttempts(s); err != nil {
		return err
	}
	return j.validateState()
}

// validateAttempts checks that a job's attempts are in order, have leases that were granted, and agree with
// the job. Each has an outcome, except the last attempt of a running job.
func (j *Job) validateAttempts(s *State) error {
	for i := range j.Attempts {
		a := &j.Attempts[i]
		if a.Lease == 0 || !s.wasGranted(a.Lease) {
			return fmt.Errorf("attempt %d has lease %d, which was never given", a.No, a.Lease)
		}
		if err := ValidateName("worker", a.Worker); err != nil {
			return fmt.Errorf("attempt %d: %w", a.No, err)
		}
		if over := i < len(j.Attempts)-1 || !j.Running(); over != (a.Outcome != nil) {
			return fmt.Errorf("attempt %d: the outcome is missing, or present while the attempt runs", a.No)
		}
		if i > 0 && (a.No != j.Attempts[i-1].No+1 || a.Lease <= j.Attempts[i-1].Lease) {
			return fmt.Errorf("attempt %d is out of order", a.No)
		}
		hasKey := j.Concurrency != ""
		mayHoldKey := hasKey && a.Outcome != nil
		hasRenewalTimeout := a.RenewalTimeout != 0
		if (a.Held && !mayHoldKey) || hasRenewalTimeout != hasKey {
			return fmt.Errorf("attempt %d has a renewal timeout or holds a concurrency key, which does not match the job", a.No)
		}
		if a.NeverStarted && (a.Outcome == nil || a.Held) {
			return fmt.Errorf("attempt %d has ended before its command, but still runs or holds a concurrency key", a.No)
		}
		if a.Reservation != nil && !a.Reservation.isValidFor(j) {
			return fmt.Errorf("attempt %d has a reservation that is out of range", a.No)
		}
		if err := validateTimes("it", a.Started, a.Ended, a.RenewalTimeout); err != nil {
			return fmt.Errorf("attempt %d: %w", a.No, err)
		}
	}
	return nil
}

// validateState checks that exactly those fields are set that the job's state requires.
func (j *Job) validateState() error {
	isUnsettled := j.Outcome == nil && j.Settled == 0
	isWaiting := isUnsettled && j.Lease == 0 && j.Cancel == nil
	var good bool
	switch j.State {
	case pb.JobState_JOB_STATE_QUEUED:
		good = isWaiting && j.NotBefore == 0
	case pb.JobState_JOB_STATE_BACKOFF:
		hasReasonToWait := j.NotBefore != 0 || j.AtMostOnce || j.AwaitsArtifacts()
		good = isWaiting && hasReasonToWait && j.Last() != nil
	case pb.JobState_JOB_STATE_RUNNING:
		hasLastLease := j.Last() != nil && j.Lease == j.Last().Lease
		good = hasLastLease && isUnsettled && j.NotBefore == 0
	case pb.JobState_JOB_STATE_SETTLED:
		isCleared := j.Lease == 0 && j.NotBefore == 0 && len(j.Sealed) == 0
		good = isCleared && j.Outcome != nil
	}
	if good && j.AwaitsArtifacts() {
		good = j.AwaitsResult() && isOwnExit(j.Announced.GetOutcome())
	}
	if !good {
		return fmt.Errorf("its fields do not match its state, %s", StateName(j.State))
	}
	return nil
}
