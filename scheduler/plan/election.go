package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// After an election the workers return one by one. If the first of them got the whole backlog, most
// builds would run without their caches. So for the first moments of a term, a job waits for an
// expected worker that has its cache or workspace. Other jobs do not wait.

// electionGrace is how long, in ms, a new leader keeps jobs for the workers that it expects. A worker
// that is not told of the election needs up to ten seconds to notice that the old leader is silent.
const electionGrace = 10_000

// expectedWorker is a worker that has not reached the new leader yet.
type expectedWorker struct {
	record *fsm.Worker
	jobs   map[fsm.JobID]*job // the jobs that wait for the worker
}

// expectedWorkers holds the workers that a new leader waits for.
type expectedWorkers struct {
	byName map[string]*expectedWorker
	until  int64 // when jobs stop waiting for them
}

func (e *expectedWorkers) add(record *fsm.Worker, now int64) {
	e.byName[record.Name] = &expectedWorker{record: record, jobs: map[fsm.JobID]*job{}}
	e.until = now + electionGrace
}

// remove removes workers, and returns the jobs that have waited for them, in the order of the backlog.
func (e *expectedWorkers) remove(names ...string) (kept []*job) {
	for _, name := range names {
		if w, ok := e.byName[name]; ok {
			kept = slices.AppendSeq(kept, maps.Values(w.jobs))
			delete(e.byName, name)
		}
	}
	slices.SortFunc(kept, compareBy(backlogLess))
	return kept
}

// ExpectWorker tells a new leader's plan that a worker is probably about to connect. Call it before
// Resume.
func (p *Pool) ExpectWorker(record *fsm.Worker) {
	if w, ok := p.workers[record.Name]; ok && w.connected {
		return
	}
	p.expected.add(record, p.now)
}

// findExpectedWorker returns an expected worker that a job should wait for, or nil. preferred is the
// connected worker that has the job's cache, or nil. Any copy of a cache will do, but of a workspace
// the job wants the latest.
func (p *Pool) findExpectedWorker(client, hint string, c *class, lost []string, preferred *worker) *expectedWorker {
	if len(p.expected.byName) == 0 || hint == "" {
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
		e, ok := p.expected.byName[name]
		if !ok || !c.mightRunOn(e.record) {
			continue
		}
		if slices.Contains(lost, name) || slices.Contains(c.avoid, name) {
			continue
		}
		// Estimate the wait from the jobs that are already kept for this worker.
		wait := int64(len(e.jobs)) / int64(e.record.Slots) * costs.Cached
		if costs.IsWorkspace || wait <= costs.maxCacheWait() {
			return e
		}
	}
	return nil
}

// keepForExpectedWorker makes a job wait for an expected worker, and reports whether it did.
func (p *Pool) keepForExpectedWorker(j *job, preferred *worker) bool {
	// A worker that has freed disk space for the job, or has its branch's caches, comes before the hint.
	e, ok := p.expected.byName[cmp.Or(j.roomOn, p.findBranchWorker(j))]
	if !ok {
		e = p.findExpectedWorker(j.client, j.hint, j.class, p.lost[j.id], preferred)
	}
	if e == nil {
		return false
	}
	p.unlinkJob(j)
	j.place = awaiting
	j.awaited = e
	e.jobs[j.id] = j
	return true
}

// welcomeExpectedWorker returns the jobs that have waited for a worker to the backlog, before that
// worker looks for work. The usual rules then apply to them.
func (p *Pool) welcomeExpectedWorker(w *worker) {
	if _, ok := p.expected.byName[w.name]; !ok {
		return
	}
	kept := p.expected.remove(w.name)
	for _, j := range kept {
		p.unlinkJob(j)
		p.addToBacklog(j)
	}
	p.matchWorkers()
	// Other workers may be idle, and do not look at the backlog by themselves.
	kept = slices.DeleteFunc(kept, func(j *job) bool { return j.place != waiting })
	p.sortByTurn(kept)
	p.replanJobs(kept)
}

// stopExpecting plans the jobs again that have waited for these workers.
func (p *Pool) stopExpecting(names ...string) {
	kept := p.expected.remove(names...)
	p.sortByTurn(kept)
	p.replanJobs(kept)
}

// endElectionGrace gives up on the workers that have not returned in time.
func (p *Pool) endElectionGrace() {
	if len(p.expected.byName) > 0 && p.expected.until <= p.now {
		p.stopExpecting(slices.Collect(maps.Keys(p.expected.byName))...)
	}
}
