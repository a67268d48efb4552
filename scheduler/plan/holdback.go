package plan

import (
	"cmp"
	"slices"
	"strings"
)

// This file holds blamed workers back, if Policy.HoldBack is set. Such a worker gets no job during its
// pause, and then one trial job at a time. If the blame is wrong, four rules limit the harm:
//
//   - At most a fifth of the pool is held back.
//   - A job that no other worker can run still goes to the worker.
//   - A client's jobs wait while the worker is free only if one of that client's jobs has failed
//     there: see lendToOtherClient.
//   - An interactive job still goes to the worker that has its workspace: see findWorkspace.

// heldBackShare limits the workers that are held back to one in this many.
const heldBackShare = 5

// isHeldBackFrom reports whether the worker is held back, and so must leave the class's jobs to
// other workers. An interactive job never serves as the worker's trial, since its outcome does not
// count.
func (w *worker) isHeldBackFrom(c *class) bool {
	mayServeAsTrial := w.awaitsTrial && !c.interactive
	return w.isHeldBack && c.hasWorkerNotHeldBack && !mayServeAsTrial
}

// updateHasWorkerNotHeldBack sets c.hasWorkerNotHeldBack: whether a worker that is not held back can take the
// class's jobs.
func (p *Pool) updateHasWorkerNotHeldBack(c *class) {
	c.hasWorkerNotHeldBack = false
	if len(p.heldBack) == 0 {
		return
	}
	for _, w := range p.workers {
		if w.isActive() && !w.isHeldBack && c.couldRun(w) {
			c.hasWorkerNotHeldBack = true
			return
		}
	}
}

// updateHeldBack chooses the workers to hold back, after blame, workers or the policy have changed.
// The caller must call matchWorkers afterwards.
func (p *Pool) updateHeldBack() {
	before := p.heldBack
	p.heldBack = p.chooseHeldBack()
	if len(before)+len(p.heldBack) == 0 {
		return
	}
	for _, w := range before {
		w.isHeldBack = false
		w.awaitsTrial = false
	}
	for _, w := range p.heldBack {
		w.awaitsTrial = p.isDueForTrial(w)
		w.isHeldBack = true
	}
	for _, c := range p.classes {
		p.updateHasWorkerNotHeldBack(c)
	}
	for _, w := range slices.Concat(before, p.heldBack) {
		p.refitWorker(w)
		p.updateAlternatives(w)
	}
	for _, w := range p.heldBack {
		p.replanJobsOf(w, func(j *job) bool { return w.isHeldBackFrom(j.class) })
	}
}

// chooseHeldBack returns the blamed workers with the most failures. It returns at most a fifth of
// the active workers, or one worker in a small pool, but never the only active worker.
func (p *Pool) chooseHeldBack() (failing []*worker) {
	if !p.policy.HoldBack {
		return nil
	}
	for name := range p.failures.BlamedWorkers() {
		if w, ok := p.workers[name]; ok && w.isActive() {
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
		blameA := p.failures.BlameOf(a.name)
		blameB := p.failures.BlameOf(b.name)
		return cmp.Or(cmp.Compare(blameB.Failures(), blameA.Failures()), strings.Compare(a.name, b.name))
	})
	room := min(max(active/heldBackShare, 1), active-1)
	return failing[:min(room, len(failing))]
}

// overtakesHeldBack reports whether a blamed worker is not held back, but has more failures than one that is.
func (p *Pool) overtakesHeldBack(name string) bool {
	blame := p.failures.BlameOf(name)
	if w, ok := p.workers[name]; !ok || w.isHeldBack || blame == nil {
		return false
	}
	return slices.ContainsFunc(p.heldBack, func(w *worker) bool { return p.failures.BlameOf(w.name).Failures() < blame.Failures() })
}

// refitWorker recomputes the classes whose jobs a worker considers.
func (p *Pool) refitWorker(w *worker) {
	p.requeueWorker(w)
	w.fits = nil
	for _, c := range p.classes {
		if c.fitsWorker(w) {
			w.fits = append(w.fits, c)
		}
	}
}

// isDueForTrial reports whether a blamed worker may get a trial job: its pause has ended, and no
// job that it got since then is still running.
func (p *Pool) isDueForTrial(w *worker) bool {
	end := p.failures.BlameOf(w.name).PauseEnd()
	isTrial := func(l *lease) bool { return l.started >= end && !l.interactive }
	return p.now >= end && w.pending == 0 && !slices.ContainsFunc(w.held, isTrial)
}

// beginTrial is called when a held-back worker gets its trial job. It keeps the worker from getting
// a second job.
func (p *Pool) beginTrial(w *worker) {
	w.awaitsTrial = false
	p.refitWorker(w)
}

// advanceHeldBack offers a trial job to each held-back worker whose pause has ended. The other
// held-back workers may get a job from lendToOtherClient.
func (p *Pool) advanceHeldBack() {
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

// lendToOtherClient gives a held-back worker one waiting job of a client whose jobs have not failed
// there. The worker may be fine for that client's work. If it is not, the client loses only one
// job.
func (p *Pool) lendToOtherClient(w *worker) {
	canStart := func(j *job) bool {
		c := j.class
		if j.place != waiting || c.interactive {
			return false
		}
		return c.couldRun(w) && j.slotsOn(w) <= w.freeSlots() && !slices.Contains(c.avoid, w.name)
	}
	var best *job
	for client, u := range p.usages.byClient { // the order does not matter
		if p.failures.BlameOf(w.name).Affects(client) {
			continue
		}
		if j := firstMatching(u.jobs, canStart); j != nil && (best == nil || p.rule.goesBefore(j, best)) {
			best = j
		}
	}
	if best != nil && w.wideJob == nil {
		p.unmarkIdle(w)
		p.grantJob(w, best)
		p.requeueWorker(w)
	}
}

// hasPausedHeldBack reports whether a worker that is held back waits for its next trial.
func (p *Pool) hasPausedHeldBack() bool {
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
