package model

import (
	"fmt"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// concurrencyCounts counts the jobs with a concurrency key, and returns their common limit.
func (m *Model) concurrencyCounts(pool, key string) (limit uint32, waiting, runs, held int) {
	for _, j := range m.jobsWhere(func(j *fsm.Job) bool { return j.Pool == pool && j.Concurrency == key }) {
		for _, a := range j.Attempts {
			if a.Held {
				held++
				limit = j.AtMost
			}
		}
		switch {
		case j.Waiting():
			waiting++
		case j.State == running:
			runs++
		default:
			continue
		}
		limit = j.AtMost
	}
	return limit, waiting, runs, held
}

// canStart reports whether all limits on running jobs allow the job to start.
func (m *Model) canStart(j *fsm.Job, renewalTimeout int64) bool {
	limits := m.poolLimits(j.Pool)
	if limits.MaxRunning > 0 && m.countJobs(j.Pool, "", running) >= int(limits.MaxRunning) {
		return false
	}
	limit := int(limits.MaxRunningPerClient)
	if own := m.allowanceIn(j.Client, j.Pool).MaxRunning; own > 0 {
		limit = own
	}
	if limit > 0 && m.countJobs(j.Pool, j.Client, running) >= limit {
		return false
	}
	if j.Concurrency == "" {
		return true
	}
	_, _, runs, held := m.concurrencyCounts(j.Pool, j.Concurrency)
	hasRoom := runs+held < int(j.AtMost)
	wouldDropHold := len(j.Attempts) == fsm.MaxAttempts && j.Attempts[0].Held
	return renewalTimeout >= fsm.MinLeaseTTL && hasRoom && !wouldDropHold
}

func (m *Model) freeConcurrencyKey(c *pb.FreePermit) fsm.Result {
	j, a := m.findAttempt(c.GetLease())
	if a == nil {
		return refuse(fsm.NotFound)
	}
	r := fsm.Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: a.Worker, Repeat: !a.Held}
	if isAwaiting(j) && j.Announced == nil && a == j.Last() {
		r.Repeat = false
		m.finishJob(j, unknownOutcome(a))
	}
	if a.Held {
		a.Held = false
		m.emitAttemptEvent(fsm.ConcurrencyFreed, j, a)
	}
	return r
}

// tradePlaces swaps the fair start times of two jobs when one is granted in place of the other.
func (m *Model) tradePlaces(j *fsm.Job, with uint64) {
	o, kind := m.findJob(with)
	if kind != "" || o.State != queued {
		return
	}
	isInSameQueue := o.Pool == j.Pool && o.Client == j.Client && o.Urgent == j.Urgent
	if !isInSameQueue || o.Priority > j.Priority {
		return
	}
	if o.Priority == j.Priority && (o.GoesFirst || !j.GoesFirst) {
		return
	}
	if o.FairStart > j.FairStart || (o.FairStart == j.FairStart && o.ID > j.ID) {
		return
	}
	o.FairStart, j.FairStart = j.FairStart, o.FairStart
	m.emitEvent(fsm.Event{Kind: fsm.JobMoved, Job: o.ID, Pool: o.Pool, Client: o.Client})
}

// countedUrgentTimes returns the submit times of the urgent jobs that count towards a client's
// hourly limit now. These are the jobs in the fixed one-hour window that began with the first of
// them. If sliding is true, they also include the jobs of the last hour, measured in whole minutes.
func (m *Model) countedUrgentTimes(pool, client string, sliding bool) (times []int64) {
	u := m.urgents[[2]string{pool, client}]
	if u == nil {
		return nil
	}
	if len(u.fixed) > 0 && m.now-u.fixed[0] < 3600*1000 {
		times = append(times, u.fixed...)
	}
	if sliding {
		times = append(times, m.lastHour(u.sliding)...)
	}
	return times
}

// lastHour returns the times within the last hour, in whole minutes.
func (m *Model) lastHour(times []int64) (recent []int64) {
	for _, at := range times {
		if at/60_000+60 >= m.now/60_000 {
			recent = append(recent, at)
		}
	}
	return recent
}

func (m *Model) countUrgent(pool, client string, sliding bool) {
	share := [2]string{pool, client}
	if m.urgents[share] == nil {
		m.urgents[share] = &urgentTimes{}
	}
	u := m.urgents[share]
	fixed := m.countedUrgentTimes(pool, client, false)
	if !sliding {
		u.fixed = append(fixed, m.now)
		return
	}
	u.fixed = nil
	u.sliding = m.lastHour(u.sliding) // older ones stay forgotten if the time is set back
	for range fixed {
		u.sliding = append(u.sliding, m.now)
	}
	u.sliding = append(u.sliding, m.now)
}

// urgentTimes are the times of a client's urgent jobs.
type urgentTimes struct{ fixed, sliding []int64 }

func (m *Model) diffConcurrency(s *fsm.State, pool string) error {
	for n := range 4 {
		key := fmt.Sprintf("key%d", n)
		limit, waiting, runs, held := m.concurrencyCounts(pool, key)
		want := fmt.Sprint(limit, waiting, runs, held)
		got := fmt.Sprint(0, 0, 0, 0)
		if k, ok := s.ConcurrencyLimit(pool, key); ok {
			got = fmt.Sprint(k.Most, k.Waiting, k.Running, k.Held)
		}
		if got != want {
			return fmt.Errorf("concurrency key %s has %s and should have %s", key, got, want)
		}
	}
	var got []fsm.LeaseID
	for _, a := range s.Holds() {
		got = append(got, a.Lease)
	}
	var want []fsm.LeaseID
	for _, j := range m.jobsWhere(func(*fsm.Job) bool { return true }) {
		for _, a := range j.Attempts {
			if a.Held {
				want = append(want, a.Lease)
			}
		}
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		return fmt.Errorf("leases that hold keys are %v and should be %v", got, want)
	}
	return nil
}
