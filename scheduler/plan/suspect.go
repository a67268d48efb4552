package plan

import (
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
)

// A broken worker fails each job at once, so it would use up the queue before any other worker has
// shown that the jobs are fine. With Policy.HoldBack, a worker therefore becomes a suspect for a
// client once five more of the client's jobs have failed there than succeeded. For a pause, the
// client's jobs go to other workers. Then the suspect gets them one at a time, as trials, until one
// succeeds. This does not blame the worker, and affects no other client.
//
// A developer whose tests fail must not have to wait while a worker is free. So jobs wait out a
// pause only while another of the client's jobs runs elsewhere for comparison, or while the client
// has a long queue that the suspect could use up.

// trialInterval is how long a suspected worker must wait for another job while its trial job is
// running, in ms.
const trialInterval = 15_000

// suspects lists the workers that are suspected of failing one client's jobs. Both lists are
// sorted, and never changed in place.
type suspects struct {
	all     []string
	avoided []string // the suspects that may not take a trial job now
}

// isSuspect reports whether a client's jobs keep failing on the worker. Five consecutive failures,
// of any clients' jobs, make the worker a suspect for each of those clients.
func (r *workerRecord) isSuspect(client string) bool {
	d, ok := r.failuresByClient[client]
	return ok && (d.excess >= FailingAfter || r.inARow >= FailingAfter)
}

// failsOnMostWorkers reports whether more than half of the active workers are suspects for a
// client, as after a bad commit.
func (p *Pool) failsOnMostWorkers(client string) bool {
	active, suspects := 0, 0
	for name, w := range p.workers {
		if !w.isActive() {
			continue
		}
		active++
		if r, ok := p.records[name]; ok && r.isSuspect(client) {
			suspects++
		}
	}
	return 2*suspects > active
}

// dropSuspicions is called when a client's jobs have turned out to be at fault themselves. It
// discards their failures as evidence against workers, and the jobs no longer avoid any worker.
func (p *Pool) dropSuspicions(client string) {
	for _, r := range p.records {
		if d, ok := r.failuresByClient[client]; ok {
			d.evidence, d.pause, d.nextTrial = nil, pause{}, 0
		}
	}
	p.setSuspects(client, nil)
}

// avoidSuspect keeps a client's jobs away from the worker of a failed attempt for a pause. It skips
// a worker that is held back, which has pauses of its own. The pauses grow only if the client's
// jobs have succeeded on other workers, or are still running there.
func (p *Pool) avoidSuspect(client string, d *clientFailures, a *fsm.Attempt) {
	w, ok := p.workers[a.Worker]
	if !ok || w.isHeldBack || !p.policy.HoldBack {
		return
	}
	if a.Started >= d.pause.end {
		if !d.hasSuccessElsewhere && !p.runsElsewhere(client, 0) {
			d.pause.length = 0
		}
		d.hasSuccessElsewhere = false
	}
	d.pause.extend(a)
	d.nextTrial = max(d.nextTrial, d.pause.end)
	all := mergeNames(p.suspects[client].all, []string{a.Worker})
	p.endNeedlessPauses(client, all)
	p.setSuspects(client, all)
}

// endNeedlessPauses lets a client's jobs use the suspected workers again if the jobs would
// otherwise wait without a good reason.
func (p *Pool) endNeedlessPauses(client string, all []string) {
	u, ok := p.usages[client]
	if !ok || firstMatching(u.jobs, func(j *job) bool { return j.place == waiting }) == nil {
		return
	}
	hasLongQueue := u.jobs.Len() >= FailingAfter
	if hasLongQueue && (len(all) == 1 || p.runsElsewhere(client, 0)) {
		// Keep the pauses: in a full pool, a broken worker is the only free one.
		return
	}
	for _, name := range all {
		d := p.records[name].failuresByClient[client]
		if d.pause.length == 0 || (hasLongQueue && d.hasSuccessElsewhere) {
			continue
		}
		failedAt := d.pause.end - d.pause.length
		if !p.runsElsewhere(client, failedAt-firstPause) {
			// A job that started much earlier probably builds another commit, so it is no
			// comparison.
			d.pause, d.nextTrial = pause{}, 0
		}
	}
}

// runsElsewhere reports whether a job of the client that started at since or later is running on a
// worker where the client's jobs have not been failing. That job's result will show whether the
// suspects or the jobs are at fault.
func (p *Pool) runsElsewhere(client string, since int64) bool {
	isComparable := func(l *lease) bool { return l.client == client && !l.interactive && l.started >= since }
	for name, w := range p.workers { // the order does not matter
		r, ok := p.records[name]
		hasFailed := ok && r.failuresByClient[client] != nil
		if !hasFailed && slices.ContainsFunc(w.held, isComparable) {
			return true
		}
	}
	return false
}

func (p *Pool) stopAvoiding(client, worker string) {
	p.setSuspects(client, withoutName(slices.Clone(p.suspects[client].all), worker))
}

// retrySuspects is called when some work has succeeded, which confirms its earlier failures on
// suspected workers. It ends a suspect's pause if one more failure there may now be enough to blame
// it. before is the work's previous lastSuccess.
func (p *Pool) retrySuspects(results *workResults, before fsm.JobID, now int64) {
	isNew := func(f failure) bool { return f.work == results && f.job > before && f.isConfirmed() }
	for _, name := range p.suspects[results.client].avoided {
		r := p.records[name]
		d := r.failuresByClient[results.client]
		if r.blame == nil && slices.ContainsFunc(d.evidence, isNew) && len(r.confirmedFailures()) >= FailingAfter {
			d.pause.end, d.nextTrial = min(d.pause.end, now), 0
		}
	}
	p.setSuspects(results.client, p.suspects[results.client].all)
}

// reviewSuspects lets suspected workers take a trial job once their pause has ended, and forgets
// workers that are no longer suspected.
func (p *Pool) reviewSuspects() {
	if len(p.suspects) == 0 {
		return
	}
	isCleared := func(name string) bool { return p.records[name] == nil || !p.policy.HoldBack }
	for _, client := range slices.Sorted(maps.Keys(p.suspects)) {
		all := slices.DeleteFunc(slices.Clone(p.suspects[client].all), isCleared)
		if len(p.suspects[client].avoided) > 0 {
			p.endNeedlessPauses(client, all)
		}
		p.setSuspects(client, all)
	}
}

// avoidsSuspects reports whether any suspect waits for its next trial.
func (p *Pool) avoidsSuspects() bool {
	for _, s := range p.suspects {
		if len(s.avoided) > 0 {
			return true
		}
	}
	return false
}

// noteSuspectsTrial is called when a worker gets a job of a class. If the worker is a suspect of
// that class's client, the job is a trial, and the next trial has to wait for trialInterval.
func (p *Pool) noteSuspectsTrial(w *worker, c *class) {
	all := p.suspects[c.client].all
	if !slices.Contains(all, w.name) {
		return
	}
	if d := p.records[w.name].failuresByClient[c.client]; d.pause.length > 0 {
		d.nextTrial = max(d.nextTrial, p.now+trialInterval)
		p.storeSuspects(c.client, p.listSuspects(c.client, all))
	}
}

// listSuspects finds out which of a client's suspects are avoided now.
func (p *Pool) listSuspects(client string, all []string) suspects {
	mayTakeTrial := func(name string) bool { return p.records[name].failuresByClient[client].nextTrial <= p.now }
	return suspects{all, slices.DeleteFunc(slices.Clone(all), mayTakeTrial)}
}

// setSuspects changes a client's suspects, and plans its jobs again. While the client has suspects,
// its jobs have classes of their own, so that a further change only updates those classes and not
// each job.
func (p *Pool) setSuspects(client string, all []string) {
	before, after := p.suspects[client], p.listSuspects(client, all)
	if slices.Equal(before.all, after.all) && slices.Equal(before.avoided, after.avoided) {
		return
	}
	p.Batch(func() {
		p.storeSuspects(client, after)
		if len(before.all) == 0 {
			p.reclassifyJobsOf(client)
		}
		for _, name := range after.avoided {
			if w, ok := p.workers[name]; ok {
				p.replanJobsOf(w, func(j *job) bool { return j.class.client == client && j.class.avoidsByName(w) })
			}
		}
	})
}

// storeSuspects applies a change of a client's suspects to its classes.
func (p *Pool) storeSuspects(client string, s suspects) {
	p.suspects[client] = s
	if len(s.all) == 0 {
		delete(p.suspects, client)
	}
	for _, c := range p.avoiding {
		if c.client != client {
			continue
		}
		before := c.avoid
		c.avoid = mergeNames(c.ownAvoid, s.avoided)
		p.findAlternatives(c)
		for _, name := range mergeNames(before, c.avoid) {
			if w, ok := p.workers[name]; ok && w.connected {
				p.refitToClass(w, c)
			}
		}
	}
}

// reclassifyJobsOf moves the waiting jobs of a client to classes of its own.
func (p *Pool) reclassifyJobsOf(client string) {
	u, ok := p.usages[client]
	if !ok {
		return
	}
	for _, j := range u.jobs.Items() {
		again := p.originalJob(j)
		if j.place != granted && p.needOf(*again).client != j.class.client {
			p.Remove(j.id)
			p.Queue(*again)
		}
	}
}

// needOf returns the needs that decide a job's class. Interactive jobs and jobs with a workspace
// never avoid suspects.
func (p *Pool) needOf(j Job) Need {
	if len(p.suspects[j.Client].all) > 0 && !j.Need.Interactive && !jobkind.IsWorkspaceHint(j.Hint) {
		j.Need.client = j.Client
	}
	return j.Need
}

// mergeNames returns the names of two lists, sorted, in a new list.
func mergeNames(a, b []string) []string {
	names := slices.Concat(a, b)
	slices.Sort(names)
	return slices.Compact(names)
}
