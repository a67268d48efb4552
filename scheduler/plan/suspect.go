package plan

import (
	"maps"
	"slices"

	"github.com/weirbuild/weir/proto/jobkind"
)

// This file keeps a client's jobs away from its suspects. While the client has suspects, its jobs
// have classes of their own, so that a change only updates those classes and not each job.

// suspects is what failures.Tracker said about one client when it was last asked. The client's
// classes agree with it. Both lists are sorted, and never changed in place.
type suspects struct {
	all     []string
	avoided []string // the suspects that may not take a trial job now
}

// reviewSuspects asks the tracker again about each client that has suspects, since a pause may have
// ended or become needless.
func (p *Pool) reviewSuspects() {
	if len(p.suspects) == 0 {
		return
	}
	for _, client := range slices.Sorted(maps.Keys(p.suspects)) {
		if !p.policy.HoldBack {
			p.failures.ReleaseSuspects(client)
		} else if len(p.suspects[client].avoided) > 0 {
			p.failures.EndNeedlessPauses(client)
		}
		p.applySuspects(client)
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

// noteSuspectsTrial is called when a worker gets a job of a class. If the job is a suspect's trial,
// the client's other jobs avoid the worker again.
func (p *Pool) noteSuspectsTrial(w *worker, c *class) {
	isTrial := p.failures.RecordStart(c.client, w.name, p.now)
	if isTrial {
		p.storeSuspects(c.client, p.listSuspects(c.client))
	}
}

// listSuspects asks the tracker for a client's suspects.
func (p *Pool) listSuspects(client string) (s suspects) {
	for name, avoidedUntil := range p.failures.Suspects(client) {
		s.all = append(s.all, name)
		if p.now < avoidedUntil {
			s.avoided = append(s.avoided, name)
		}
	}
	return s
}

// applySuspects plans a client's jobs again if its suspects have changed.
func (p *Pool) applySuspects(client string) {
	before, after := p.suspects[client], p.listSuspects(client)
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
		for _, name := range mergeNames(before, p.listAvoidable(c)) {
			if w, ok := p.workers[name]; ok && w.connected {
				p.refitToClass(w, c)
			}
		}
	}
}

// reclassifyJobsOf moves the waiting jobs of a client to classes of its own.
func (p *Pool) reclassifyJobsOf(client string) {
	u, ok := p.usages.byClient[client]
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
	j.Need.avoidsHandBack = p.shouldAvoidHandBack(j)
	return j.Need
}

// mergeNames returns the names of two lists, sorted, in a new list.
func mergeNames(a, b []string) []string {
	names := slices.Concat(a, b)
	slices.Sort(names)
	return slices.Compact(names)
}
