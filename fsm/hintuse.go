package fsm

// A hint is recorded at the grant, so that the next jobs already follow it. An attempt that never
// starts has left nothing on its worker. The hint then falls back to its last use by an attempt that
// has started, or may still start. The running attempts are in the state, and Hint.Earlier remembers
// the latest of the ended ones.

// HintUse is the grant of an attempt with a cache hint.
type HintUse struct {
	Used  int64
	Lease LeaseID
}

func (h *Hint) latestUse() HintUse { return HintUse{Used: h.Used, Lease: h.Lease} }

func (a *Attempt) hintUse() HintUse { return HintUse{Used: a.Started, Lease: a.Lease} }

// findEarlierUse returns Hint.Earlier for the hint that replaces old at a grant.
func (s *State) findEarlierUse(old *Hint) HintUse {
	if s.level < NeverStartedLevel {
		return HintUse{}
	}
	if _, a, ok := s.Attempt(old.Lease); ok && a.Outcome == nil {
		return old.Earlier
	}
	return old.latestUse()
}

// rememberHintUse records the use of a hint by an ended attempt that may have started, if a later
// grant has replaced that use.
func (s *State) rememberHintUse(j *Job, a *Attempt) {
	if s.level < NeverStartedLevel {
		return
	}
	old, known := s.hints.get(j.Pool, j.Hint, a.Worker)
	if !known || a.Lease >= old.Lease || a.Lease <= old.Earlier.Lease {
		return
	}
	next := *old
	next.Earlier = a.hintUse()
	s.hints.set(&next)
}

// undoHintUse takes back the use of a hint by an attempt that has never started.
func (s *State) undoHintUse(j *Job, a *Attempt) {
	old, known := s.hints.get(j.Pool, j.Hint, a.Worker)
	if !known || old.Lease != a.Lease {
		return
	}
	use := old.Earlier
	for other := range s.WorkerLeases(j.Pool, a.Worker) {
		if other.ID != j.ID && other.Hint == j.Hint && other.Lease > use.Lease {
			use = other.Last().hintUse()
		}
	}
	switch {
	case use != HintUse{}:
		next := *old
		next.Used = use.Used
		next.Lease = use.Lease
		s.hints.replace(old, &next)
	case old.Built:
		// The worker has a cache, but the grant is from before NeverStartedLevel. So the earlier use is unknown.
	default:
		s.hints.remove(old)
		s.countHints(j.Pool, -1)
	}
}
