package fsm

import (
	"iter"
	"math"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// Job returns a job. Its error is a *Refusal: NotFound if the id was never used, Expired if the
// job was removed.
func (s *State) Job(id JobID) (*Job, error) {
	j, r := s.findJob(id)
	if r != nil {
		return nil, r
	}
	return j, nil
}

func (s *State) findJob(id JobID) (*Job, *Refusal) {
	if j, ok := s.jobs.get(id); ok {
		return j, nil
	}
	if id == 0 || id > s.lastJob {
		return nil, refusal(NotFound, "there is no job %d; the newest is %d", id, s.lastJob)
	}
	if s.epoch > 0 {
		return nil, refusal(Expired, "job %d has been removed: its pool no longer keeps it, "+
			"or it was lost in a restore or recovery of the cluster", id)
	}
	return nil, refusal(Expired, "job %d has been removed: it ended, and its pool no longer keeps it", id)
}

// Filter selects the jobs that Jobs returns. The zero value selects all.
type Filter struct {
	Pool   string        // empty: all pools
	Client string        // empty: all clients
	States []pb.JobState // empty: all states
	Hint   string        // empty: all cache hints
	Since  int64         // submitted at this time or later; 0: at any time
	// Also is an additional condition for jobs that match the other fields. It may be nil, and must
	// be fast.
	Also   func(*Job) bool
	Before JobID // only lower ids; 0: begin with the newest
	Limit  int   // maximum number of jobs; 0: 50
}

// maxScan limits how many records one call of Jobs looks at.
const maxScan = 20_000

// Jobs returns a page of the jobs that match f, the newest first. next is the value of f.Before for
// the next page, or 0 at the end. Jobs looks at a limited number of records, so a page may be short
// or empty although more pages follow.
func (s *State) Jobs(f Filter) (page []*Job, next JobID) {
	limit := f.Limit
	if limit <= 0 {
		limit = 50
	}
	scanned := 0
	for j := range s.newestFirst(f) {
		if len(page) == limit || scanned == maxScan {
			return page, next
		}
		if j.Submitted < f.Since {
			break // all remaining jobs are older
		}
		scanned++
		next = j.ID
		if f.matches(j) {
			page = append(page, j)
		}
	}
	return page, 0
}

// LastFinished returns up to f.Limit jobs of f.Pool that have finished at f.Since or later, the latest
// first. It looks at a limited number of records.
func (s *State) LastFinished(f Filter) (jobs []*Job) {
	scanned := 0
	for e := range s.finished.descendFrom(finishedJob{pool: f.Pool, at: math.MaxInt64}) {
		isWanted := e.pool == f.Pool && e.at >= f.Since
		if !isWanted || len(jobs) == f.Limit || scanned == maxScan {
			break
		}
		scanned++
		if j, ok := s.jobs.get(e.id); ok && f.matches(j) {
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// matches reports whether a job meets all conditions that the filter sets. It ignores Before and Limit.
func (f *Filter) matches(j *Job) bool {
	return (f.Pool == "" || f.Pool == j.Pool) &&
		(f.Client == "" || f.Client == j.Client) &&
		(f.Hint == "" || f.Hint == j.Hint) &&
		(len(f.States) == 0 || slices.Contains(f.States, j.State)) &&
		(f.Also == nil || f.Also(j))
}

func (s *State) newestFirst(f Filter) iter.Seq[*Job] {
	start := JobID(math.MaxUint64)
	if f.Before > 0 {
		start = f.Before - 1
	}
	if f.Client == "" {
		return s.jobs.descendFrom(start)
	}
	return func(yield func(*Job) bool) {
		for id := range s.jobsOf(f.Client, start) {
			if j, ok := s.jobs.get(id); !ok || !yield(j) {
				return
			}
		}
	}
}

// AllJobs returns all jobs, the oldest first.
func (s *State) AllJobs() iter.Seq[*Job] { return s.jobs.values() }

// Queue returns a pool's backlog in its order: urgent jobs first, then by fair start time, then
// by id.
func (s *State) Queue(pool string) iter.Seq[*Job] {
	return takeWhile(s.backlog.ascendFrom(queueHead(pool)), func(j *Job) bool { return j.Pool == pool })
}

// InBackoff returns a pool's jobs in back-off, the next one first.
func (s *State) InBackoff(pool string) iter.Seq[*Job] {
	return func(yield func(*Job) bool) {
		p, ok := s.pools.get(pool)
		if !ok {
			return
		}
		left := p.Backoff // the back-off index mixes the jobs of all pools
		for _, index := range []table[*Job]{s.backoff, s.awaiting} {
			for j := range index.all() {
				if left == 0 {
					return
				}
				if j.Pool != pool {
					continue
				}
				left--
				if !yield(j) {
					return
				}
			}
		}
	}
}

// Ahead returns how many jobs are before this one in its pool's backlog. It returns 0 for a job
// that is not queued.
func (s *State) Ahead(j *Job) int {
	if j.State != pb.JobState_JOB_STATE_QUEUED {
		return 0
	}
	return s.backlog.rank(j) - s.backlog.rank(queueHead(j.Pool))
}

// UrgentQueued returns the number of urgent jobs in a pool's backlog.
func (s *State) UrgentQueued(pool string) int {
	return s.backlog.rank(&Job{Pool: pool, FairStart: math.MinInt64}) - s.backlog.rank(queueHead(pool))
}

// queueHead returns a key before all jobs of the pool.
func queueHead(pool string) *Job {
	return &Job{Pool: pool, Urgent: true, FairStart: math.MinInt64}
}

// Lease returns the job that runs under a lease. It does not find leases that have ended.
func (s *State) Lease(id LeaseID) (*Job, bool) {
	j, a, ok := s.Attempt(id)
	if !ok || a.Outcome != nil {
		return nil, false
	}
	return j, true
}

// Attempt returns the attempt of a lease, as long as it is kept.
func (s *State) Attempt(id LeaseID) (*Job, *Attempt, bool) {
	job, ok := s.leases.get(id)
	if !ok {
		return nil, nil, false
	}
	j, _ := s.jobs.get(job)
	for i := range j.Attempts {
		if a := &j.Attempts[i]; a.Lease == id {
			return j, a, true
		}
	}
	return nil, nil, false
}

// WorkerLeases returns the jobs that a worker runs, by lease.
func (s *State) WorkerLeases(pool, worker string) iter.Seq[*Job] {
	return s.runningFrom(runningJob{pool: pool, worker: worker}, func(r runningJob) bool { return r.pool == pool && r.worker == worker })
}

// Leases returns the running jobs of a pool by worker and lease. An empty name means all pools.
func (s *State) Leases(pool string) iter.Seq[*Job] {
	return s.runningFrom(runningJob{pool: pool}, func(r runningJob) bool { return pool == "" || r.pool == pool })
}

func (s *State) runningFrom(first runningJob, belongs func(runningJob) bool) iter.Seq[*Job] {
	return func(yield func(*Job) bool) {
		for r := range takeWhile(s.running.ascendFrom(first), belongs) {
			if j, _ := s.jobs.get(r.id); !yield(j) {
				return
			}
		}
	}
}

// Pool returns a pool.
func (s *State) Pool(name string) (*Pool, bool) {
	p, ok := s.pools.get(name)
	return p, ok && !p.deleted
}

// Pools returns all pools, by name.
func (s *State) Pools() iter.Seq[*Pool] {
	return func(yield func(*Pool) bool) {
		for p := range s.pools.values() {
			if !p.deleted && !yield(p) {
				return
			}
		}
	}
}

// Worker returns a registered worker.
func (s *State) Worker(pool, name string) (*Worker, bool) {
	return s.workers.get(&Worker{Pool: pool, Name: name})
}

// Workers returns the registered workers of a pool, by name. An empty name means all pools.
func (s *State) Workers(pool string) iter.Seq[*Worker] {
	return takeWhile(s.workers.ascendFrom(&Worker{Pool: pool}), func(w *Worker) bool { return pool == "" || w.Pool == pool })
}

// HintWorkers returns the workers of a pool that have built with a cache hint, the most recent
// first. It iterates lazily, so the first ones are cheap.
func (s *State) HintWorkers(pool, hint string) iter.Seq[*Hint] {
	return s.hints.latestUses(pool, hint)
}

// HasHint reports whether a worker of a pool has built with a cache hint.
func (s *State) HasHint(pool, hint, worker string) bool {
	_, ok := s.hints.get(pool, hint, worker)
	return ok
}

// Costs returns the measurements of a pool, by client and hint. An empty name means all pools.
func (s *State) Costs(pool string) iter.Seq[*Cost] {
	return s.costs.ofPool(pool)
}

// KnowsKey reports whether a client's request key is remembered.
func (s *State) KnowsKey(client, key string) bool {
	_, ok := s.keys.get(client, key)
	return ok
}

// Client returns a client.
func (s *State) Client(name string) (*Client, bool) { return s.clients.get(name) }

// Clients returns all clients, by name.
func (s *State) Clients() iter.Seq[*Client] { return s.clients.values() }

// Share returns a client's share of a pool. The client's first submit creates it.
func (s *State) Share(pool, client string) (*Share, bool) {
	return s.shares.get(&Share{Pool: pool, Client: client})
}

// Shares returns the shares of a pool, by client. An empty name means all pools.
func (s *State) Shares(pool string) iter.Seq[*Share] {
	return takeWhile(s.shares.ascendFrom(&Share{Pool: pool}), func(h *Share) bool { return pool == "" || h.Pool == pool })
}

// Due returns when the next back-off or wait limit ends or a bundle expires, in ms, or 0 if there
// is none. A Tick at that time applies it.
func (s *State) Due() (due int64) {
	if j, ok := s.backoff.min(); ok {
		due = j.NotBefore
	}
	if j, ok := s.waitLimits.min(); ok && (due == 0 || j.WaitsUntil() < due) {
		due = j.WaitsUntil()
	}
	if b, ok := s.bundles.byExpiry.min(); ok && (due == 0 || b.expires < due) {
		due = b.expires
	}
	return due
}

// Capabilities returns all capabilities, the oldest first. Some may be revoked.
func (s *State) Capabilities() iter.Seq[*Capability] { return s.caps.all() }
