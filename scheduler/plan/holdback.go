package plan

import (
	"cmp"
	"slices"
	"strings"
)

// With Policy.HoldBack, a worker that is blamed gets no job during its pause, and then one at a time. The
// harm of a mistake is limited in four ways:
//
//   - Only a fifth of the pool is held back.
//   - A job that no other worker can run still goes there.
//   - A client waits for the worker only if a job of its own has failed there: see lendToOtherClient.
//   - A command still goes to the worker that has its workspace: see findWorkspace.

// heldBackShare says that one in so many workers may be held back.
const heldBackShare = 5

// isHeldBackFrom reports whether the worker leaves the jobs of a class to others. An interactive job is no
// trial, since its outcome does not count.
func (w *worker) isHeldBackFrom(c *class) bool {
	return w.isHeldBack && c.hasSoundWorker && (!w.awaitsTrial || c.interactive)
}

// updateSoundWorker finds out whether a worker that is not held back takes the jobs of a class.
func (p *Pool) updateSoundWorker(c *class) {
	c.hasSoundWorker = false
	if len(p.heldBack) == 0 {
		return
	}
	for _, w := range p.workers {
		if w.isActive() && !w.isHeldBack && c.couldRun(w) {
			c.hasSoundWorker = true
			return
		}
	}
}

// reviewHolds chooses the workers to hold back, after a change of the blames, the workers or the policy.
// The caller must call matchWorkers.
func (p *Pool) reviewHolds() {
	before := p.heldBack
	p.heldBack = p.chooseHeldBack()
	if len(before)+len(p.heldBack) == 0 {
		return
	}
	for _, w := range before {
		w.isHeldBack, w.awaitsTrial = false, false
	}
	for _, w := range p.heldBack {
		w.isHeldBack, w.awaitsTrial = true, p.isDueForTrial(w)
	}
	for _, c := range p.classes {
		p.updateSoundWorker(c)
	}
	for _, w := range slices.Concat(before, p.heldBack) {
		p.refitWorker(w)
		p.updateAlternatives(w)
	}
	for _, w := range p.heldBack {
		p.replanJobsOf(w, func(j *job) bool { return w.isHeldBackFrom(j.class) })
	}
}

// chooseHeldBack returns the blamed workers with the most failures: a fifth of those that take jobs,
// or one, but never the only one.
func (p *Pool) chooseHeldBack() (failing []*worker) {
	if !p.policy.HoldBack {
		return nil
	}
	for name, r := range p.records {
		if w, ok := p.workers[name]; ok && w.isActive() && r.blame != nil {
			failing = append(failing, w)
		}
	}
	if len(failing) == 0 {
		return nil
	}
	active := 0
	for _, w := range p.workers {
		if w.isActive() {
			active++
		}
	}
	slices.SortFunc(failing, func(a, b *worker) int {
		return cmp.Or(cmp.Compare(p.blameOf(b.name).failures, p.blameOf(a.name).failures), strings.Compare(a.name, b.name))
	})
	room := min(max(active/heldBackShare, 1), active-1)
	return failing[:min(room, len(failing))]
}

// overtakesHeldBack reports whether a blamed worker is not held back, but has more failures than one that is.
func (p *Pool) overtakesHeldBack(name string) bool {
	if w, ok := p.workers[name]; !ok || w.isHeldBack {
		return false
	}
	failures := p.blameOf(name).failures
	return slices.ContainsFunc(p.heldBack, func(w *worker) bool { return p.blameOf(w.name).failures < failures })
}

// refitWorker finds the classes again whose jobs a worker considers.
func (p *Pool) refitWorker(w *worker) {
	p.requeueWorker(w)
	w.fits = nil
	for _, c := range p.classes {
		if c.fitsWorker(w) {
			w.fits = append(w.fits, c)
		}
	}
}

// isDueForTrial reports whether a failing worker's pause has ended, and no job that it got since is running.
func (p *Pool) isDueForTrial(w *worker) bool {
	end := p.blameOf(w.name).pause.end
	isTrial := func(l *lease) bool { return l.started >= end && !l.interactive }
	return p.now >= end && w.pending == 0 && !slices.ContainsFunc(w.held, isTrial)
}

// beginTrial is called when a worker that awaits a trial gets a job. It gets no second one.
func (p *Pool) beginTrial(w *worker) {
	w.awaitsTrial = false
	p.refitWorker(w)
}

// advanceHolds offers jobs to the workers that are held back, as far as they may have any by now.
func (p *Pool) advanceHolds() {
	for _, w := range p.heldBack {
		switch {
		case w.awaitsTrial:
		case p.isDueForTrial(w):
			w.awaitsTrial = true
			p.refitWorker(w)
		case !p.paused && p.queued > 0:
			p.lendToOtherClient(w)
		}
	}
}

// lendToOtherClient gives a worker that is held back one waiting job of a client that has no part in its
// blame. The worker may be sound for that client's work. If it is not, that costs the client one job.
func (p *Pool) lendToOtherClient(w *worker) {
	canStart := func(j *job) bool {
		c := j.class
		return j.place == waiting && !c.interactive && c.couldRun(w) && j.slotsOn(w) <= w.freeSlots() && !slices.Contains(c.avoid, w.name)
	}
	var best *job
	for client, u := range p.usages { // the order does not matter
		if slices.Contains(p.blameOf(w.name).clients, client) {
			continue
		}
		if j := firstMatching(u.jobs, canStart); j != nil && (best == nil || p.rule.goesBefore(j, best)) {
			best = j
		}
	}
	if best != nil && w.claim == nil {
		p.unmarkIdle(w)
		p.grantJob(w, best)
		p.requeueWorker(w)
	}
}

// hasPausedHolds reports whether a worker that is held back waits for its next trial.
func (p *Pool) hasPausedHolds() bool {
	return slices.ContainsFunc(p.heldBack, func(w *worker) bool { return !w.awaitsTrial })
}

// WantedSlots returns how many slots the pool's workers should have together. While there are jobs, that
// includes the unused slots of workers that are held back, so that an autoscaler makes up for them.
func (p *Pool) WantedSlots() int {
	slots := p.LeasedSlots() + p.WaitingSlots()
	if slots == 0 {
		return 0
	}
	for _, w := range p.heldBack {
		slots += max(w.slots-w.leased, 0)
	}
	return slots
}
