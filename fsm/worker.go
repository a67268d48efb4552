package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// registerWorker binds a worker's name to an instance key, or updates the slots, labels and version
// of the worker with that key. Another key can take over the name only with replace, and only if
// the old worker has no leases.
func (s *State) registerWorker(c *pb.RegisterWorker) Result {
	w, err := newWorker(c)
	if err != nil {
		return refuse(Invalid, "register worker: %v", err)
	}
	p, ok := s.Pool(w.Pool)
	if !ok {
		return Result{Refusal: noPool(w.Pool)}
	}
	old, known := s.lookupWorker(w.Pool, w.Name)
	switch {
	case !known && p.Workers >= MaxWorkers:
		return refuse(Full, "pool %s has reached its limit of %d workers; remove old ones with weir worker forget", p.Name, p.Workers)
	case !known:
		s.addWorker(p, w)
	case old.Key == w.Key:
		return s.updateWorker(old, w)
	case old.Key == Digest{} && old.Leases > 0: // the grant was for an earlier worker with this name, which was just forgotten
		return refuse(Conflict,
			"worker name %s in pool %s still has %s of a worker that was just forgotten; wait until no lease is left",
			w.Name, w.Pool, countWithNoun(old.Leases, "lease"))
	case old.Key == Digest{}: // an operator created the entry before the worker came
		w.Pause = old.Pause
		s.setWorker(w)
	case !c.GetReplace():
		return refuse(Conflict,
			"worker name %s in pool %s belongs to another instance key; "+
				"give this worker another name, or free the name with weir worker forget", w.Name, w.Pool)
	case old.Leases > 0:
		return refuse(Conflict,
			"worker name %s in pool %s belongs to another instance key that still holds %s; wait until no lease is left",
			w.Name, w.Pool, countWithNoun(old.Leases, "lease"))
	default: // another machine, or a lost state directory: the caches are gone
		s.dropHints(w.Pool, w.Name)
		w.Pause = old.Pause
		s.setWorker(w)
	}
	return Result{Worker: w.Name}
}

func newWorker(c *pb.RegisterWorker) (*Worker, error) {
	key, err := digestOf("instance key digest", c.GetKeySha256())
	if err != nil {
		return nil, err
	}
	if err := ValidateName("pool", c.GetPool()); err != nil {
		return nil, err
	}
	w := &Worker{
		Pool: c.GetPool(), Name: c.GetName(), Key: key, key: &key, Slots: max(c.GetSlots(), 1),
		Labels: labelsOf(c.GetLabels()), Version: c.GetVersion(), Capability: c.GetCapability(), ExtraSlots: c.GetExtraSlots(),
		Resources: ResourcesOf(c.GetResources()),
	}
	return w, w.validateRegistration()
}

func (w *Worker) validateRegistration() error {
	if w.Slots < 1 || w.Slots > MaxSlots {
		return fmt.Errorf("%d slots are out of range: 1 to %d", w.Slots, MaxSlots)
	}
	return cmp.Or(
		validateSize("extra slots", int(w.ExtraSlots), MaxSlots),
		w.Resources.validate(),
		ValidateName("worker", w.Name),
		ValidateLabels(labelsPB(w.Labels)),
		validateValue("version", w.Version),
		validateValue("capability", w.Capability),
		w.Pause.validate("the worker"),
	)
}

func (s *State) addWorker(p *Pool, w *Worker) {
	next := *p
	next.Workers++
	s.pools.set(p.Name, &next)
	w.Pool = p.Name
	s.setWorker(w)
}

// setWorker stores a newly registered worker, replacing any earlier worker with the same name.
func (s *State) setWorker(w *Worker) {
	w.FirstSeen = s.now
	s.workers.set(w)
	s.emitEvent(Event{Kind: WorkerRegistered, Pool: w.Pool, Worker: w.Name})
}

func (s *State) updateWorker(old, w *Worker) Result {
	r := Result{Worker: w.Name}
	if old.hasSameOffer(w) {
		r.Repeat = true
		return r
	}
	next := *old
	next.Slots = w.Slots
	next.Labels = w.Labels
	next.Version = w.Version
	next.Capability = w.Capability
	next.ExtraSlots = w.ExtraSlots
	next.Resources = w.Resources
	s.workers.set(&next)
	s.emitEvent(Event{Kind: WorkerRegistered, Pool: w.Pool, Worker: w.Name})
	return r
}

// hasSameOffer reports whether registering next in place of w would change nothing.
func (w *Worker) hasSameOffer(next *Worker) bool {
	hasSameSize := w.Slots == next.Slots && w.ExtraSlots == next.ExtraSlots && w.Resources == next.Resources
	return hasSameSize &&
		w.Version == next.Version &&
		w.Capability == next.Capability &&
		slices.Equal(w.Labels, next.Labels)
}

// forgetWorker removes a worker and its cache hints, which frees its name.
func (s *State) forgetWorker(c *pb.ForgetWorker) Result {
	w, ok := s.lookupWorker(c.GetPool(), c.GetName())
	if !ok {
		return Result{Refusal: noWorker(c.GetPool(), c.GetName())}
	}
	if w.Leases > 0 {
		return refuse(Refused,
			"worker %s in pool %s is still running %s; stop the worker or cancel what it runs, then try again",
			w.Name, w.Pool, countWithNoun(w.Leases, "job"))
	}
	s.dropWorker(w)
	return Result{Worker: w.Name}
}

func (s *State) dropWorker(w *Worker) {
	s.dropHints(w.Pool, w.Name)
	s.workers.del(w)
	s.changePool(w.Pool).Workers--
	s.emitEvent(Event{Kind: WorkerForgotten, Pool: w.Pool, Worker: w.Name})
}

// addLease counts a job's lease and its slots.
func (w *Worker) addLease(j *Job) {
	w.Leases++
	w.Used += j.SlotsOf(j.Last())
	if j.mayUseExtraSlots() {
		w.UsedInteractive += j.Slots
	}
}

func (w *Worker) removeLease(j *Job) {
	w.Leases--
	w.Used -= j.SlotsOf(j.Last())
	if j.mayUseExtraSlots() {
		w.UsedInteractive -= j.Slots
	}
}
