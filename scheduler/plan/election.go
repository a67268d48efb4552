package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// After an election the workers return one by one. If the first of them got the whole backlog, most
// builds would run without their caches. So for the first moments of a term, a job waits for an
// expected worker that has its cache or workspace. Other jobs do not wait.

// electionGrace is how long, in ms, a new leader keeps jobs for the workers that it expects.
const electionGrace = 4000

// expectedWorker is a worker that has not reached the new leader yet.
type expectedWorker struct {
	record *fsm.Worker
	jobs   map[fsm.JobID]*job // the jobs that wait for the worker
}

// ExpectWorker tells a new leader's plan that a worker is probably about to connect. Call it before
// Resume.
func (p *Pool) ExpectWorker(record *fsm.Worker) {
	if w, ok := p.workers[record.Name]; ok && w.connected {
		return
	}
	p.expected[record.Name] = &expectedWorker{record: record, jobs: map[fsm.JobID]*job{}}
	p.expectedUntil = p.now + electionGrace
}

// findExpectedWorker returns an expected worker that a job should wait for, or nil. preferred is the
// connected worker that has the job's cache, or nil. Any copy of a cache will do, but of a workspace
// the job wants the latest.
func (p *Pool) findExpectedWorker(client, hint string, c *class, lost []string, preferred *worker) *expectedWorker {
	if len(p.expected) == 0 || hint == "" {
		return nil
	}
	costs := p.history.Costs(client, hint)
	if preferred != nil && !costs.IsWorkspace {
		return nil
	}
	lost = p.lastResorts(hint, lost)
	for _, name := range p.history.Workers(hint, maxRecentWorkers) {
		if preferred != nil && name == preferred.name {
			return nil
		}
		e, ok := p.expected[name]
		if !ok || !c.mightRunOn(e.record) || slices.Contains(lost, name) || slices.Contains(c.avoid, name) {
			continue
		}
		wait := int64(len(e.jobs)) / int64(e.record.Slots) * costs.Cached
		if costs.IsWorkspace || wait <= costs.maxCacheWait() {
			return e
		}
	}
	return nil
}

// keepForExpectedWorker makes a job wait for an expected worker, and reports whether it did.
func (p *Pool) keepForExpectedWorker(j *job, preferred *worker) bool {
	e, ok := p.expected[j.roomOn]
	if !ok {
		e = p.findExpectedWorker(j.client, j.hint, j.class, p.lost[j.id], preferred)
	}
	if e == nil {
		return false
	}
	p.unlinkJob(j)
	j.place, j.awaited = awaiting, e
	e.jobs[j.id] = j
	return true
}

// welcomeExpectedWorker returns the jobs that have waited for a worker to the backlog, before that
// worker looks for work. The usual rules then apply to them.
func (p *Pool) welcomeExpectedWorker(w *worker) {
	e, ok := p.expected[w.name]
	if !ok {
		return
	}
	kept := slices.SortedFunc(maps.Values(e.jobs), compareBy(backlogLess))
	for _, j := range kept {
		p.unlinkJob(j)
		p.addToBacklog(j)
	}
	delete(p.expected, w.name)
	p.matchWorkers()
	// Other workers may be idle, and do not look at the backlog by themselves.
	kept = slices.DeleteFunc(kept, func(j *job) bool { return j.place != waiting })
	p.sortByTurn(kept)
	p.replanJobs(kept)
}

// stopExpecting plans the jobs again that have waited for these workers.
func (p *Pool) stopExpecting(names ...string) {
	var kept []*job
	for _, name := range names {
		if e, ok := p.expected[name]; ok {
			kept = slices.AppendSeq(kept, maps.Values(e.jobs))
			delete(p.expected, name)
		}
	}
	slices.SortFunc(kept, compareBy(backlogLess)) // the map's order must not matter
	p.sortByTurn(kept)
	p.replanJobs(kept)
}

// endElectionGrace gives up on the workers that have not returned in time.
func (p *Pool) endElectionGrace() {
	if len(p.expected) > 0 && p.expectedUntil <= p.now {
		p.stopExpecting(slices.Collect(maps.Keys(p.expected))...)
	}
}

func (p *Pool) explainExpectedWorker(j *job) string {
	return fmt.Sprintf("waiting up to %v for worker %q, which it prefers, to find the new leader",
		formatMillis(max(p.expectedUntil-p.now, 0)), j.awaited.record.Name)
}
