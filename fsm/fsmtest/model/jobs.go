package model

import (
	"cmp"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// submitJob accepts a job, and starts it at once if the command names a worker that can run it. The first
// check that fails decides the kind of refusal, so the order of the checks matters.
func (m *Model) submitJob(c *pb.SubmitJob) fsm.Result {
	if fsm.ValidateName("client", c.GetClient()) != nil ||
		fsm.ValidateName("pool", c.GetPool()) != nil ||
		fsm.ValidateHint(c.GetCacheHint()) != nil ||
		fsm.ValidateLabels(c.GetLabels()) != nil ||
		c.GetSlots() > fsm.MaxSlots ||
		fsm.ValidateAbout(c.GetAbout()) != nil {
		return refuse(fsm.Invalid)
	}

	// A known request key means that the submit is a repeat. An empty id means that there is no key.
	id := [2]string{c.GetClient(), c.GetKey().GetId()}
	if made := c.GetKey().GetCreatedMs(); id[1] != "" {
		switch k := m.keys[id]; {
		case made <= 0 || made > m.now+fsm.MaxKeySkew:
			return refuse(fsm.Invalid)
		case made < m.now-fsm.KeyWindow:
			return refuse(fsm.TooOld)
		case k == nil && made < m.keysFrom:
			return refuse(fsm.TooOld)
		case k != nil && (k.pool != c.GetPool() || k.spec != string(c.GetSpecSha256())):
			return refuse(fsm.Conflict)
		case k != nil:
			return fsm.Result{Job: k.job, Repeat: true}
		}
	}

	if _, ok := m.livePool(c.GetPool()); !ok {
		return refuse(fsm.NotFound)
	}
	if !m.clients[c.GetClient()] {
		return refuse(fsm.NotFound)
	}
	if m.explainLackingRight(c.GetClient(), c.GetSharedUse()) != "" {
		return refuse(fsm.Refused)
	}

	// Check the limits on waiting and urgent jobs, and that the concurrency key has no other limit.
	limits := m.limitsFor(c.GetClient(), c.GetPool())
	if m.countJobs(c.GetPool(), "", queued, backoff) >= int(limits.MaxQueued) ||
		m.countJobs(c.GetPool(), c.GetClient(), queued, backoff) >= int(limits.MaxQueuedPerClient) {
		return refuse(fsm.Full)
	}
	limited := c.GetUrgent() && limits.MaxUrgentPerHour > 0
	if limited && len(m.countedUrgentTimes(c.GetPool(), c.GetClient(), c.GetSlidingHour())) >= int(limits.MaxUrgentPerHour) {
		return refuse(fsm.Full)
	}
	total := c.GetUrgent() && limits.MaxUrgentPerHourTotal > 0
	if total && len(m.lastHour(m.pools[c.GetPool()].urgents)) >= int(limits.MaxUrgentPerHourTotal) {
		return refuse(fsm.Full)
	}
	limit, waiting, runs, held := m.concurrencyCounts(c.GetPool(), c.GetConcurrency().GetKey())
	if c.Concurrency != nil && waiting+runs+held > 0 && limit != c.Concurrency.Most {
		return refuse(fsm.Conflict)
	}

	// The job is accepted.
	if limited {
		m.countUrgent(c.GetPool(), c.GetClient(), c.GetSlidingHour())
	}
	if total {
		m.pools[c.GetPool()].urgents = append(m.lastHour(m.pools[c.GetPool()].urgents), m.now)
	}
	j := m.acceptJob(c, limits)
	if id[1] != "" {
		m.keys[id] = &requestKey{j.ID, j.Pool, string(c.GetSpecSha256()), max(m.now, c.GetKey().GetCreatedMs())}
	}
	if w := m.eligibleWorker(j, c.GetGrantTo(), c.GetLeashMs(), nil); w != nil {
		return m.startAttempt(j, w, c.GetLeashMs())
	}
	return fsm.Result{Job: j.ID}
}

func (m *Model) acceptJob(c *pb.SubmitJob, limits *pb.PoolConfig) *fsm.Job {
	m.lastJob++
	j := &fsm.Job{
		ID: m.lastJob, Pool: c.GetPool(), Urgent: c.GetUrgent(), State: queued, Sealed: c.GetSealed(),
		Submission: &fsm.Submission{
			Client: c.GetClient(), Spec: c.GetSpec(), RequestKey: c.GetKey().GetId(), Hint: c.GetCacheHint(), Slots: max(c.GetSlots(), 1),
			Submitted: m.now, WaitLimit: c.GetWaitLimitMs(), About: c.GetAbout(), SharedUse: c.GetSharedUse(),
			Terms: fsm.Terms{
				Concurrency: c.GetConcurrency().GetKey(), AtMost: c.GetConcurrency().GetMost(),
				Priority: c.GetPriority(), RetryExits: c.GetRetryExitCodes(), Interactive: c.GetInteractive(), GoesFirst: c.GetGoesFirst(),
				AtMostOnce: c.GetAtMostOnce(),
			},
		},
	}
	if j.WaitLimit == 0 {
		j.WaitLimit = limits.WaitLimitMs
	}
	for _, l := range c.GetLabels() {
		j.Labels = append(j.Labels, fsm.Label{Name: l.GetName(), Value: l.GetValue()})
	}

	// Charge the job to its client's fair share (see Model.next). The job counts as cached if a worker has
	// its hint, or a waiting job is about to build that cache.
	cached, cost := m.estimateCost(j, limits)
	if j.Hint != "" && (m.isHintKnown(j.Pool, j.Hint) || len(m.jobsWhere(func(o *fsm.Job) bool {
		return o.Pool == j.Pool && o.Hint == j.Hint && o.Waiting()
	})) > 0) {
		cost = cached
	}
	share := [2]string{j.Pool, j.Client}
	j.FairStart = max(m.now, m.next[share])
	j.Charge = int64(float64(cost) / m.allowanceIn(j.Client, j.Pool).Rate)
	m.next[share] = j.FairStart + j.Charge
	if m.level >= fsm.RefundLevel {
		m.ends[j.ID] = m.next[share]
	}
	m.jobs = append(m.jobs, j)
	m.emitEvent(fsm.Event{Kind: fsm.JobQueued, Job: j.ID, Pool: j.Pool, Client: j.Client})
	return j
}

func (m *Model) isHintKnown(pool, hint string) bool {
	for pair := range m.hints {
		if pair[0] == pool && pair[1] == hint {
			return true
		}
	}
	return false
}

func (m *Model) grantLease(c *pb.GrantLease) fsm.Result {
	j, kind := m.findJob(c.GetJob())
	if kind != "" {
		return refuse(kind)
	}
	w := m.eligibleWorker(j, c.GetWorker(), c.GetLeashMs(), c.GetReservation())
	if w == nil {
		return refuse(fsm.Refused)
	}
	m.tradePlaces(j, c.GetInPlaceOf())
	result := m.startAttempt(j, w, c.GetLeashMs())
	if r := c.GetReservation(); r != nil {
		j.Last().Reservation = &fsm.Reservation{Slots: r.Slots, Memory: r.MemoryBytes}
	}
	return result
}

// eligibleWorker returns the named worker if the job may start there now, and otherwise nil. r is the
// memory and slots that the grant reserves, or nil.
func (m *Model) eligibleWorker(j *fsm.Job, worker string, renewalTimeout int64, r *pb.Reservation) *fsm.Worker {
	w := m.workers[[2]string{j.Pool, worker}]
	if j.State != queued || w == nil {
		return nil
	}
	if w.Pause != nil || m.pools[j.Pool].pause != nil {
		return nil
	}

	// Count the ordinary slots in use. Interactive jobs without a reservation take the extra slots first.
	used := uint32(0)
	extra := w.ExtraSlots
	for _, o := range m.jobsRunningOn(w) {
		used += o.SlotsOf(o.Last())
		if o.Interactive && o.Last().Reservation == nil {
			inExtra := min(o.Slots, extra)
			used -= inExtra
			extra -= inExtra
		}
	}
	used = min(used, w.Slots) // the worker may run more than fits, as after it has registered with fewer slots
	switch {
	case r != nil: // the job may reserve no larger a part of the memory than of the slots
		if r.Slots < j.Slots || r.MemoryBytes <= 0 || r.MemoryBytes > w.Resources.Memory*int64(r.Slots)/int64(w.Slots) {
			return nil
		}
		used += r.Slots
	case j.Interactive:
		used += j.Slots - min(j.Slots, extra)
	default:
		used += j.Slots
	}
	lacks := func(l fsm.Label) bool { return !slices.Contains(w.Labels, l) }
	if used > w.Slots || slices.ContainsFunc(j.Labels, lacks) || !m.canStart(j, renewalTimeout) {
		return nil
	}
	return w
}

// jobsRunningOn returns the jobs that a worker runs.
func (m *Model) jobsRunningOn(w *fsm.Worker) []*fsm.Job {
	return m.jobsWhere(func(j *fsm.Job) bool { return j.State == running && j.Pool == w.Pool && j.Worker() == w.Name })
}

func (m *Model) startAttempt(j *fsm.Job, w *fsm.Worker, renewalTimeout int64) fsm.Result {
	m.lastLease++
	a := fsm.Attempt{No: 1, Lease: fsm.LeaseID(m.epoch<<44 | m.lastLease), Worker: w.Name, Key: &w.Key, Started: m.now}
	if last := j.Last(); last != nil {
		a.No = last.No + 1
	}
	if j.Concurrency != "" {
		a.RenewalTimeout = renewalTimeout
	}
	if j.Hint != "" {
		pair := [3]string{j.Pool, j.Hint, w.Name}
		_, a.Cached = m.hints[pair]
		old := m.hints[pair]
		use := hintUse{at: m.now, isBuilt: old.isBuilt, ended: old.ended}
		_, previous := m.findAttempt(uint64(old.lease))
		hasPreviousEnded := previous == nil || previous.Outcome != nil
		if a.Cached && m.level >= fsm.NeverStartedLevel && hasPreviousEnded {
			use.ended = append(use.ended, fsm.HintUse{Used: old.at, Lease: old.lease})
		}
		if m.level >= fsm.HintLevel {
			use.lease = a.Lease
		}
		m.hints[pair] = use
	}
	if _, charged := m.ends[j.ID]; charged && len(j.Attempts) == 0 {
		share := [2]string{j.Pool, j.Client}
		m.used[share] = max(m.used[share], m.now) + j.Charge
	}
	j.Attempts = append(j.Attempts, a)
	if over := len(j.Attempts) - fsm.MaxAttempts; over > 0 {
		j.Attempts = j.Attempts[over:]
	}
	j.State = running
	j.Lease = a.Lease
	m.emitEvent(fsm.Event{Kind: fsm.LeaseGranted, Job: j.ID, Attempt: a.No, Lease: a.Lease, Pool: j.Pool, Worker: w.Name, Client: j.Client})
	return fsm.Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: w.Name}
}

func (m *Model) cancelJob(c *pb.CancelJob) fsm.Result {
	j, kind := m.findJob(c.GetJob())
	if kind != "" {
		return refuse(kind)
	}
	if j.Announced != nil {
		m.cancelArtifactWait(j, c.GetReason())
		if j.State == finished {
			return fsm.Result{Job: j.ID, Outcome: j.Outcome}
		}
	}
	switch {
	case j.Waiting():
		m.refundCharge(j)
		m.finishJob(j, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_CANCELLED, Message: c.GetReason()})
		return fsm.Result{Job: j.ID, Outcome: j.Outcome}
	case j.State == running:
		repeat := j.Cancel != nil
		if !repeat {
			j.Cancel = &fsm.Cancellation{Reason: c.GetReason()}
			m.emitEvent(fsm.Event{
				Kind: fsm.CancelRequested, Job: j.ID, Attempt: j.Last().No, Lease: j.Lease, Pool: j.Pool,
				Worker: j.Worker(), Client: j.Client, Message: c.GetReason(),
			})
		}
		return fsm.Result{Job: j.ID, Lease: j.Lease, Worker: j.Worker(), Repeat: repeat}
	case j.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_CANCELLED:
		return fsm.Result{Job: j.ID, Outcome: j.Outcome, Repeat: true}
	}
	return refuse(fsm.Refused)
}

func (m *Model) finishJob(j *fsm.Job, out *pb.Outcome) {
	j.State = finished
	j.Lease = 0
	j.NotBefore = 0
	j.Outcome = out
	j.Settled = m.now
	j.Sealed = nil
	m.emitEvent(fsm.Event{Kind: fsm.JobSettled, Job: j.ID, Pool: j.Pool, Worker: j.Worker(), Client: j.Client, Outcome: out.GetKind()})
	m.dropShares()
}

// dropShares forgets the shares of removed clients that have no more jobs.
func (m *Model) dropShares() {
	for share := range m.next {
		if !m.clients[share[1]] && m.countJobs(share[0], share[1], queued, backoff, running) == 0 {
			delete(m.next, share)
			delete(m.urgents, share)
			delete(m.used, share)
		}
	}
}

func (m *Model) trimJobs(c *pb.Trim) fsm.Result {
	for _, id := range c.GetJobs() {
		j, kind := m.findJob(id)
		isOver := kind == "" && j.State == finished && !holdsConcurrencyKey(j)
		if !isOver || !m.canTrim(j, m.now, m.countJobs(j.Pool, "", finished)) {
			continue
		}
		m.jobs[id-1] = nil
		if p := m.pools[j.Pool]; p.deleted && m.countJobs(j.Pool, "", finished) == 0 {
			delete(m.pools, j.Pool)
		}
		m.emitEvent(fsm.Event{Kind: fsm.JobTrimmed, Job: j.ID, Pool: j.Pool, Client: j.Client})
	}
	return fsm.Result{}
}

// canTrim reports whether the pool's retention rule allows the job to be removed. have is the
// number of finished jobs in the pool.
func (m *Model) canTrim(j *fsm.Job, now int64, have int) bool {
	keep := 0
	keepFor := int64(0)
	if !m.pools[j.Pool].deleted {
		limits := m.poolLimits(j.Pool)
		keep = int(limits.KeepJobs)
		keepFor = limits.KeepForMs
	}
	old := now-j.Settled >= keepFor
	over := have > keep
	isProtected := now-j.Settled < fsm.MinKeep && have <= keep+fsm.HardKeepMargin
	return (old || over) && !isProtected
}

func (m *Model) trimmableJobs(now int64, pool string, limit int) []fsm.JobID {
	var ids []fsm.JobID
	jobs := m.jobsWhere(func(j *fsm.Job) bool { return j.Pool == pool && j.State == finished })
	slices.SortStableFunc(jobs, func(a, b *fsm.Job) int { return cmp.Compare(a.Settled, b.Settled) })
	for _, j := range jobs {
		if len(ids) >= limit || !m.canTrim(j, now, len(jobs)-len(ids)) {
			break
		}
		if !holdsConcurrencyKey(j) {
			ids = append(ids, j.ID)
		}
	}
	return ids
}

func holdsConcurrencyKey(j *fsm.Job) bool {
	return slices.ContainsFunc(j.Attempts, func(a fsm.Attempt) bool { return a.Held })
}
