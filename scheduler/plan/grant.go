package plan

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// grant decides that the worker runs the job.
func (p *Pool) grant(w *worker, j *job) {
	claimant := j.worker
	if w.claim != nil && before(w.claim, j) {
		j.fillsFor = w.claim.id
		w.filling += j.slots()
	}
	p.unlink(j)
	for s := range stages {
		p.leave(j, s)
	}
	p.pass(j.client, j.key, j.most, func(g *limit) { g.pending++ })
	if claimant != nil && claimant != w {
		p.stir(claimant)
	}
	j.place, j.worker = granted, w
	p.queued--
	p.occupy(w, j.hint, j.slots())
	g := Grant{Job: j.id, Worker: w.name, RenewalTimeout: j.key != ""}
	if other := j.inPlaceOf(); other != nil {
		g.InPlaceOf = other.id
	}
	p.grants = append(p.grants, g)
}

// occupy takes slots for a decision whose outcome is not known yet. The worker counts as having
// the hint's cache at once.
func (p *Pool) occupy(w *worker, hint string, slots int) {
	w.pending += slots
	w.since = 0
	if hint != "" {
		p.warming[hint] = append(p.warming[hint], w.name)
	}
}

func (p *Pool) vacate(w *worker, hint string, slots int) {
	w.pending -= slots
	if warm := p.warming[hint]; len(warm) > 1 {
		i := slices.Index(warm, w.name)
		p.warming[hint] = slices.Delete(warm, i, i+1)
	} else {
		delete(p.warming, hint)
	}
	p.forgetIfGone(w)
	p.stir(w)
}

// Take returns the decisions since the last call. Each takes its slots until Settle.
func (p *Pool) Take() []Grant {
	grants := p.grants
	p.grants = nil
	return grants
}

// Settle ends a decision whose outcome is known. If the job got a lease, call Hold before.
// Otherwise waits says whether the job returns to its place in the backlog.
func (p *Pool) Settle(id fsm.JobID, waits bool) {
	j, ok := p.jobs[id]
	if !ok || j.place != granted {
		return
	}
	w := j.worker
	if j.fillsFor != 0 {
		w.filling -= j.slots()
	}
	j.place, j.worker = nowhere, nil
	p.queued++
	p.pass(j.client, j.key, j.most, func(g *limit) { g.pending-- })
	p.vacate(w, j.hint, j.slots())
	back := j.again
	if back == nil && waits {
		back = p.asTold(j)
	}
	p.forget(j)
	if back != nil {
		r := p.add(*back)
		if waits {
			r.passed = j.passed
		}
		p.enter(r)
	}
	p.run()
}

// Suggestion is the decision for a job that is being submitted: a grant for the same command,
// or none.
type Suggestion struct {
	worker *worker
	hint   string
	slots  int
	client string
	key    string // concurrency key
	most   int
}

// Worker returns the worker to grant the job to, or "".
func (s *Suggestion) Worker() string {
	if s.worker == nil {
		return ""
	}
	return s.worker.name
}

// Suggest decides as if a job with these needs arrived now. It names a worker only if the job
// would start at once, and if enough slots remain for all earlier submits without a worker. The
// decision takes its slots until Withdraw.
func (p *Pool) Suggest(j Job) *Suggestion {
	s := &Suggestion{hint: j.Hint, slots: j.Need.slots(), client: j.Client, key: j.Concurrency, most: int(j.AtMost)}
	c := p.classOf(j.Need)
	if s.worker = p.suggested(j, c); s.worker == nil {
		p.unplaced += s.slots
		return s
	}
	p.rouse(s.worker)
	p.occupy(s.worker, s.hint, s.slots)
	p.pass(s.client, s.key, s.most, func(g *limit) { g.pending++ })
	p.stir(s.worker)
	p.run()
	return s
}

func (p *Pool) suggested(j Job, c *class) *worker {
	if !p.lets(j, c) || c.free-p.unplaced < c.slots {
		return nil
	}
	if w, _ := p.preferred(j.Client, j.Hint, c, nil); w != nil {
		if w.idle && w.idleFree >= c.slots {
			return w
		}
		return nil
	}
	return first(c.able)
}

// lets reports whether all limits would let a new job start. The client's other jobs of the
// class go first. The state refuses a job whose limit for its concurrency key differs from the
// current one.
func (p *Pool) lets(j Job, c *class) bool {
	defer p.dropLimits(j.Client, j.Concurrency)
	for _, g := range p.limitsOf(j.Client, j.Concurrency, int(j.AtMost)) {
		if g.free() == 0 {
			return false
		}
	}
	for _, k := range []laneKey{{keyStage, c, j.Client, j.Concurrency}, {limitStage, c, j.Client, ""}} {
		if l := p.lanes[k]; l != nil && l.open.Len() >= l.room() {
			return false
		}
	}
	return j.Concurrency == "" || p.keys[j.Concurrency].most == int(j.AtMost)
}

// Withdraw ends a suggestion once the outcome of its submit is known. If the job got a lease,
// call Hold before.
func (p *Pool) Withdraw(s *Suggestion) {
	if s.worker == nil {
		p.unplaced -= s.slots
		return
	}
	p.pass(s.client, s.key, s.most, func(g *limit) { g.pending-- })
	p.vacate(s.worker, s.hint, s.slots)
	p.run()
}
