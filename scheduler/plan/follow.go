package plan

import (
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// This file connects a pool's plan with the replicated state. The leader and the simulation
// both use it.

// Subject holds the job, attempt or client that an event is about, as they are in the state now.
// That may be later than the event.
type Subject struct {
	Job     *fsm.Job
	Attempt *fsm.Attempt
	Client  *fsm.Client

	failedOn string // for a rerun: the worker on which the original job failed
}

// SubjectOf looks up the job, attempt or client that an event is about.
func SubjectOf(s *fsm.State, e *fsm.Event) (f Subject) {
	switch e.Kind {
	case fsm.JobQueued, fsm.JobBackoff, fsm.JobMoved:
		f.Job, _ = s.Job(e.Job)
		if f.Job != nil {
			f.failedOn = failedWorkerOf(s, f.Job)
		}
	case fsm.LeaseGranted, fsm.AttemptEnded, fsm.CancelRequested, fsm.ConcurrencyFreed:
		f.Job, f.Attempt, _ = s.Attempt(e.Lease)
	case fsm.ClientChanged:
		f.Client, _ = s.Client(e.Client)
	}
	return f
}

// IsRunning reports whether the event's attempt still runs.
func (s Subject) IsRunning() bool { return s.Attempt != nil && s.Attempt.Outcome == nil }

// HandleEvent applies one event of the pool. For a client's event, the caller must set e.Pool.
func (p *Pool) HandleEvent(e fsm.Event, f Subject) {
	switch e.Kind {
	case fsm.JobQueued:
		if f.Job != nil && f.Job.State == pb.JobState_JOB_STATE_QUEUED {
			j := JobOf(f.Job)
			j.FailedOn = f.failedOn
			p.Queue(j)
		}
	case fsm.JobBackoff:
		if _, isPlanned := p.jobs[e.Job]; isPlanned && f.Job != nil && f.Job.State == pb.JobState_JOB_STATE_BACKOFF {
			p.removeJob(e.Job) // it has left the backlog to wait for its artifacts
			p.awaitRetry(f.Job)
			p.matchWorkers()
		}
	case fsm.LeaseGranted:
		if f.IsRunning() {
			p.AddLease(leaseOf(f.Job, f.Attempt))
		} else {
			p.Remove(e.Job) // the lease has already ended
		}
	case fsm.AttemptEnded:
		if f.Job != nil && f.Job.Waiting() {
			p.awaitRetry(f.Job)
		}
		if f.Attempt != nil && f.Attempt.Held {
			p.HoldKey(e.Lease, f.Job.Concurrency, f.Job.AtMost)
		}
		if f.Attempt != nil {
			p.reviewWaitsForCache(f.Job, f.Attempt)
			p.recordOutcome(f.Job, f.Attempt)
		}
		p.RemoveLease(e.Lease)
		p.matchWorkers() // the outcome may have moved jobs, even if the planner did not know the lease
	case fsm.ConcurrencyFreed:
		p.FreeKey(e.Lease)
	case fsm.JobMoved:
		if f.Job != nil {
			p.Move(e.Job, f.Job.FairStart)
		}
	case fsm.ClientChanged:
		p.setAllowance(e.Client, f.Client, e.Pool)
	case fsm.HintsForgotten:
		p.CachesLost(e.Worker)
	case fsm.WorkerForgotten:
		p.ClearFailures(e.Worker)
		p.giveUpOnWorker(e.Worker)
	case fsm.JobSettled:
		p.Remove(e.Job)
	}
}

// Rebuild replaces the plan with the pool's jobs and leases in the state. The plan stays paused until
// Resume.
func (p *Pool) Rebuild(s *fsm.State, pool *fsm.Pool) {
	p.Reset()
	p.LoadClientLimits(s, pool.Name)
	p.branchWorkers.loadFinished(s, pool.Name)
	p.Load(pool.Queued, func(yield func(Job) bool) {
		for record := range s.Queue(pool.Name) {
			j := JobOf(record)
			j.FailedOn = failedWorkerOf(s, record)
			if !yield(j) {
				return
			}
		}
	})
	for j := range s.Leases(pool.Name) {
		p.AddLease(leaseOf(j, j.Last()))
	}
	for j := range s.InBackoff(pool.Name) {
		p.awaitRetry(j)
	}
	for record := range s.Workers(pool.Name) {
		if w, ok := p.workers[record.Name]; ok && w.connected {
			continue
		}
		p.awaitReturn(record)
		if record.Pause == nil {
			p.awaitWorker(record)
		}
	}
	p.updateBestAllotments()
	for j, a := range s.Holds() {
		if j.Pool == pool.Name {
			p.HoldKey(a.Lease, j.Concurrency, j.AtMost)
		}
	}
}

// LoadClientLimits reads each client's rate and limit on running jobs for a new pool. HandleEvent applies
// later changes.
func (p *Pool) LoadClientLimits(s *fsm.State, pool string) {
	for c := range s.Clients() {
		p.setAllowance(c.Name, c, pool)
	}
}

// setAllowance applies a client's rate and limit in the pool. c is nil if the client was removed.
func (p *Pool) setAllowance(client string, c *fsm.Client, pool string) {
	allowance := fsm.Allowance{Rate: 1}
	if c != nil {
		allowance = c.In(pool)
	}
	p.SetClientRate(client, allowance.Rate)
	p.SetClientLimit(client, allowance.MaxRunning)
}

// IsQueued reports whether a job is in the backlog, as it may still be after a refused grant.
func IsQueued(s *fsm.State, id fsm.JobID) bool {
	j, err := s.Job(id)
	return err == nil && j.State == pb.JobState_JOB_STATE_QUEUED
}

// JobOf returns a job as the planner sees it.
func JobOf(j *fsm.Job) Job {
	spec := decodeSpec(j)
	return Job{
		ID:          j.ID,
		Urgent:      j.Urgent,
		FairStart:   j.FairStart,
		QueuedAt:    queuedAt(j),
		Client:      j.Client,
		Hint:        j.Hint,
		Branch:      branchOf(j),
		Priority:    j.Priority,
		GoesFirst:   j.GoesFirst,
		Concurrency: j.Concurrency,
		AtMost:      j.AtMost,
		Lost:        lostWorkers(j),
		RoomOn:      workerWithRoom(j),
		WaitLimit:   j.WaitLimit,
		MovedFrom:   workerMovedFrom(j),
		Need: Need{
			Kind:        jobkind.OfBytes(j.Spec),
			Slots:       j.Slots,
			Labels:      j.Labels,
			Key:         secretsKeyOf(j),
			Features:    featuresOf(j, spec),
			Avoid:       avoidedWorkers(j),
			Worker:      jobkind.KeptOn(j.Spec),
			Interactive: j.Interactive,
			Request:     RequestOf(spec),

			LackedAccess: workersWithoutAccess(j),
		},
	}
}

// decodeSpec returns a job's spec, or nil if it cannot be decoded. Such a job is planned as if it
// required nothing, and its worker then refuses it.
func decodeSpec(j *fsm.Job) *pb.JobSpec {
	spec := new(pb.JobSpec)
	if proto.Unmarshal(j.Spec, spec) != nil {
		return nil
	}
	return spec
}

// IsMemoryReserved reports whether an attempt has all the memory that its job asks for.
func IsMemoryReserved(j *fsm.Job, a *fsm.Attempt) bool {
	return a.Reservation != nil && a.Reservation.Memory >= jobkind.TotalMemory(decodeSpec(j))
}

func queuedAt(j *fsm.Job) int64 {
	if last := j.Last(); last != nil {
		return last.Ended
	}
	return j.Submitted
}

// secretsKeyOf returns the id of the key that a worker needs for the job's secrets.
func secretsKeyOf(j *fsm.Job) string {
	if len(j.Sealed) == 0 {
		return ""
	}
	return jobkind.SealedTo(j.Spec)
}

// featuresOf returns the features that a job requires. It takes the concurrency key from the job's
// record and not from the spec, because the state enforces the key in the record and does not read
// specs.
func featuresOf(j *fsm.Job, spec *pb.JobSpec) (required jobkind.Features) {
	if spec != nil {
		required = jobkind.RequiredOfWorker(spec)
	}
	if j.Concurrency != "" {
		required |= jobkind.ConcurrencyKey
	}
	return required
}

func leaseOf(j *fsm.Job, a *fsm.Attempt) Lease {
	return Lease{
		ID: a.Lease, Job: j.ID, Worker: a.Worker, Slots: j.SlotsOf(a), HasMemory: a.Reservation != nil, Client: j.Client, Hint: j.Hint,
		Started: a.Started, Cached: a.Cached, Key: j.Concurrency, AtMost: j.AtMost, Interactive: j.Interactive,
	}
}

// PolicyOf returns the policy in a pool's configuration.
func PolicyOf(l *pb.PoolConfig) Policy {
	return Policy{
		ByLoad: l.Shares == pb.ShareRule_SHARE_RULE_LOAD, Steal: l.Steal == pb.Switch_SWITCH_ON, Learn: l.Learn == pb.Switch_SWITCH_ON,
		MaxRunning: int(l.MaxRunning), MaxRunningPerClient: int(l.MaxRunningPerClient), WideAfter: l.WideAfterMs,
		HoldBack:      l.HoldBack == pb.Switch_SWITCH_ON,
		ReserveMemory: l.ReserveMemory == pb.Switch_SWITCH_ON,
	}
}

// WorkersOf implements History.Workers with the state.
func WorkersOf(s *fsm.State, pool, hint string, maxCount int) (names []string) {
	if hint == "" {
		return nil
	}
	for w := range s.HintWorkers(pool, hint) {
		names = append(names, w.Worker)
		if len(names) == maxCount {
			break
		}
	}
	return names
}

// CostsOf implements History.Costs with the state.
func CostsOf(s *fsm.State, pool, client, hint string) (c Costs) {
	if p, ok := s.Pool(pool); ok {
		c.Cached, c.Uncached = s.Estimate(p, client, hint)
		c.IsWorkspace = jobkind.IsWorkspaceHint(hint)
		c.Measured = hint != "" && s.IsSavingMeasured(pool, hint)
	}
	return c
}
