package fsm

import (
	"iter"

	"github.com/weirbuild/weir/proto/pb"
)

// trimJobs removes finished jobs. It skips jobs that are already gone or that the pool still keeps.
func (s *State) trimJobs(c *pb.Trim) Result {
	if n := len(c.GetJobs()); n > MaxTrim {
		return refuse(Invalid, "%d jobs in one trim; the limit is %d", n, MaxTrim)
	}
	for _, id := range c.GetJobs() {
		j, ok := s.jobs.get(JobID(id))
		if !ok || j.State != pb.JobState_JOB_STATE_SETTLED {
			continue
		}
		if p, _ := s.pools.get(j.Pool); j.holdsConcurrencyKey() || !p.retentionAt(s.now).canRemove(j.Settled) {
			continue
		}
		s.removeJob(j)
		p, _ := s.pools.get(j.Pool)
		s.dropPoolIfEmpty(p)
		s.releaseArtifacts(j)
		s.emitEvent(Event{Kind: JobTrimmed, Job: j.ID, Pool: j.Pool, Client: j.Client})
	}
	return Result{}
}

// Trimmable returns the finished jobs of a pool that exceed its count or age limit, oldest first
// and no more than limit. Jobs that finished within MinKeep stay, unless the pool has HardKeepMargin
// more than it should keep. Call it for each of RetentionPools.
func (s *State) Trimmable(now int64, pool string, limit int) []JobID {
	p, ok := s.pools.get(pool)
	if !ok {
		return nil
	}
	var ids []JobID
	rule := p.retentionAt(now)
	for e := range s.finished.ascendFrom(finishedJob{pool: pool}) {
		if e.pool != pool || len(ids) >= limit || !rule.canRemove(e.at) {
			break
		}
		if j, _ := s.jobs.get(e.id); j.holdsConcurrencyKey() {
			continue
		}
		ids = append(ids, e.id)
		rule.finished--
	}
	return ids
}

// RetentionPools returns the pools that have finished jobs, by name. Deleted pools may be among
// them.
func (s *State) RetentionPools() iter.Seq[string] {
	return func(yield func(string) bool) {
		for p := range s.pools.values() {
			if p.Settled > 0 && !yield(p.Name) {
				return
			}
		}
	}
}

// retentionRule decides which finished jobs of a pool are kept.
type retentionRule struct {
	now      int64
	finished int // number of finished jobs
	keep     int
	maxAge   int64
}

func (p *Pool) retentionAt(now int64) retentionRule {
	r := retentionRule{now: now, finished: p.Settled}
	if !p.deleted {
		limits := p.Limits()
		r.keep = int(limits.KeepJobs)
		r.maxAge = limits.KeepForMs
	}
	return r
}

// canRemove reports whether a job that finished at this time can be removed.
func (r retentionRule) canRemove(at int64) bool {
	age := r.now - at
	over := age >= r.maxAge || r.finished > r.keep
	return over && (age >= MinKeep || r.finished > r.keep+HardKeepMargin)
}
