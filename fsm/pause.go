package fsm

import (
	"github.com/weirbuild/weir/proto/pb"
)

// Pause means that an operator has paused a worker or a pool. It ends only when an operator
// resumes it, not with a reconnect, a restart or a new leader.
type Pause struct {
	Since  int64
	Reason string
}

// pauseWorkers pauses or resumes workers of a pool. If one of them is missing, it changes none.
func (s *State) pauseWorkers(c *pb.PauseWorkers) Result {
	p, ok := s.Pool(c.GetPool())
	if !ok {
		return Result{Refusal: noPool(c.GetPool())}
	}
	names := sortedUnique(c.GetNames())
	if len(names) == 0 {
		return refuse(Invalid, "pause workers in pool %s: no worker is named", p.Name)
	}
	create, r := s.unknownWorkers(p, names, c.GetCreate())
	if r != nil {
		return Result{Refusal: r}
	}
	for _, name := range create {
		p, _ := s.Pool(c.GetPool())
		s.addWorker(p, &Worker{Pool: p.Name, Name: name, Slots: 1, key: new(Digest)})
	}
	repeat := len(create) == 0
	for _, name := range names {
		w, _ := s.lookupWorker(p.Name, name)
		next := *w
		next.Pause = s.nextPause(w.Pause, c.GetResume(), c.GetReason())
		if next.Pause == w.Pause {
			continue
		}
		repeat = false
		s.workers.set(&next)
		s.emitEvent(Event{Kind: WorkerPaused, Pool: p.Name, Worker: name})
	}
	return Result{Repeat: repeat}
}

// unknownWorkers returns the names that no worker in the pool has. Without create, an unknown name
// is refused. With create, it checks that the names can be added as workers without an instance
// key. The first worker to register under such a name then claims the entry.
func (s *State) unknownWorkers(p *Pool, names []string, create bool) (unknown []string, r *Refusal) {
	for _, name := range names {
		if _, ok := s.lookupWorker(p.Name, name); ok {
			continue
		}
		if !create {
			return nil, noWorker(p.Name, name)
		}
		if err := ValidateName("worker", name); err != nil {
			return nil, refusal(Invalid, "pause workers in pool %s: %v", p.Name, err)
		}
		unknown = append(unknown, name)
	}
	if len(unknown) > 0 && p.Workers+len(unknown) > MaxWorkers {
		return nil, refusal(Full,
			"pool %s has %d workers, and %d more would exceed the limit of %d; remove old ones with weir worker forget",
			p.Name, p.Workers, len(unknown), MaxWorkers)
	}
	return unknown, nil
}

// pausePool pauses or resumes a whole pool.
func (s *State) pausePool(c *pb.PausePool) Result {
	old, ok := s.Pool(c.GetName())
	if !ok {
		return Result{Refusal: noPool(c.GetName())}
	}
	p := *old
	p.Pause = s.nextPause(old.Pause, c.GetResume(), c.GetReason())
	if p.Pause == old.Pause {
		return Result{Repeat: true}
	}
	s.setPool(&p)
	return Result{}
}

// nextPause returns the pause after an operator's command, or old itself if nothing changes.
func (s *State) nextPause(old *Pause, resume bool, reason string) *Pause {
	reason = clipText(reason, MaxReasonLen)
	switch {
	case resume:
		return nil
	case old == nil:
		return &Pause{Since: s.now, Reason: reason}
	case old.Reason == reason:
		return old
	}
	return &Pause{Since: old.Since, Reason: reason}
}

// Words returns a text such as "is paused by an operator: new disk".
func (p *Pause) Words() string {
	if p.Reason == "" {
		return "is paused by an operator"
	}
	return "is paused by an operator: " + p.Reason
}

func (p *Pause) validate(what string) error {
	if p == nil {
		return nil
	}
	if err := validateSize("reason of the pause of "+what, len(p.Reason), MaxReasonLen); err != nil {
		return err
	}
	return validateTimes("pause of "+what, p.Since)
}

func pausePB(p *Pause) *pb.Pause {
	if p == nil {
		return nil
	}
	return &pb.Pause{SinceMs: p.Since, Reason: p.Reason}
}

func pauseOf(m *pb.Pause) *Pause {
	if m == nil {
		return nil
	}
	return &Pause{Since: m.GetSinceMs(), Reason: m.GetReason()}
}

// checkNotPaused refuses a grant if the worker or its pool is paused.
func (s *State) checkNotPaused(w *Worker) *Refusal {
	if p, _ := s.pools.get(w.Pool); p.Pause != nil {
		return refusal(Refused, "pool %s %s", p.Name, p.Pause.Words())
	}
	if w.Pause != nil {
		return refusal(Refused, "worker %s in pool %s %s", w.Name, w.Pool, w.Pause.Words())
	}
	return nil
}

func noWorker(pool, name string) *Refusal {
	return refusal(NotFound, "there is no worker %s in pool %s", quote(name), quote(pool))
}
