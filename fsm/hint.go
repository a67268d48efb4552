package fsm

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// recordHint records that a worker builds with a hint, and reports whether it had done so before.
// If the pool has too many (hint, worker) pairs, it removes the least recently used one.
func (s *State) recordHint(pool, hint, worker string, lease LeaseID) (had bool) {
	h := &Hint{Pool: pool, Hint: hint, Worker: worker, Used: s.now}
	if s.level >= HintLevel {
		h.Lease = lease
	}
	old, had := s.hints.records.get(h)
	if had {
		h.Built = old.Built
		h.Earlier = s.findEarlierUse(old)
		s.hints.replace(old, h)
	} else {
		s.hints.set(h)
	}
	if !had && s.countHints(pool, +1) > MaxHints {
		s.hints.removeOldest(pool)
		s.countHints(pool, -1)
	}
	return had
}

// recordHintOutcome updates the cache hint of a job whose running attempt has just ended.
func (s *State) recordHintOutcome(j *Job, a *Attempt) {
	switch {
	case j.Hint == "":
	case a.NeverStarted:
		s.undoHintUse(j, a)
	default:
		s.rememberHintUse(j, a)
		s.correctHint(j, a)
	}
}

// correctHint corrects the cache hint that was recorded for the worker at the grant, now that the
// attempt has ended. If the worker had no cache before and the build was cut short, the hint is
// removed, unless another of the worker's builds with this hint has run to its end (before BuiltHintLevel:
// its latest). If a build made a cache and the hint is missing, the hint is recorded again.
func (s *State) correctHint(j *Job, a *Attempt) {
	if j.Hint == "" || !s.measuresCacheWorth(j.Pool) {
		return
	}
	h, known := s.hints.get(j.Pool, j.Hint, a.Worker)
	switch {
	case a.MadeCache() || s.keptWorkspace(j, a):
		if !known {
			s.recordHint(j.Pool, j.Hint, a.Worker, a.Lease)
		}
		s.markHintBuilt(j.Pool, j.Hint, a.Worker)
	case known && !a.Cached && !h.Built:
		if _, latest, ok := s.Attempt(h.Lease); !ok || !latest.MadeCache() {
			s.hints.remove(h)
			s.countHints(j.Pool, -1)
		}
	}
}

func (s *State) markHintBuilt(pool, hint, worker string) {
	old, known := s.hints.get(pool, hint, worker)
	if !known || old.Built || s.level < BuiltHintLevel {
		return
	}
	built := *old
	built.Built = true
	s.hints.set(&built)
}

// keptWorkspace reports whether an attempt that was cut short after its start has left a workspace on its worker.
func (s *State) keptWorkspace(j *Job, a *Attempt) bool {
	kind := a.Outcome.GetKind()
	return s.level >= WorkspaceLevel && strings.HasPrefix(j.Hint, "weir-workspace/") &&
		(kind == pb.OutcomeKind_OUTCOME_CANCELLED || kind == pb.OutcomeKind_OUTCOME_TIMED_OUT)
}

// MadeCache reports whether the attempt's build ran to its own end, and so left a cache.
func (a *Attempt) MadeCache() bool {
	kind := a.Outcome.GetKind()
	return !a.NeverStarted && (kind == pb.OutcomeKind_OUTCOME_SUCCEEDED || kind == pb.OutcomeKind_OUTCOME_FAILED)
}

// forgetHints removes hints of a worker that has pruned their caches. It keeps a hint that a
// later lease has used, since the worker is making that cache again.
func (s *State) forgetHints(c *pb.ForgetHints) Result {
	if n := len(c.GetHints()); n > MaxForget {
		return refuse(Invalid, "%d cache hints in one command; the limit is %d", n, MaxForget)
	}
	w, ok := s.lookupWorker(c.GetPool(), c.GetWorker())
	if !ok {
		return Result{Refusal: noWorker(c.GetPool(), c.GetWorker())}
	}
	gone := 0
	for _, p := range c.GetHints() {
		h, ok := s.hints.get(w.Pool, p.GetHint(), w.Name)
		if ok && h.Lease <= LeaseID(p.GetLease()) {
			s.hints.remove(h)
			gone++
		}
	}
	if gone == 0 {
		return Result{Worker: w.Name, Repeat: true}
	}
	s.countHints(w.Pool, -gone)
	s.emitEvent(Event{Kind: HintsForgotten, Pool: w.Pool, Worker: w.Name, Message: fmt.Sprintf("cache hints: %d", gone)})
	return Result{Worker: w.Name}
}

// dropHints removes all hints of a worker.
func (s *State) dropHints(pool, worker string) {
	gone := s.hints.removeWorker(pool, worker)
	s.countHints(pool, -gone)
}

func (s *State) countHints(pool string, delta int) int {
	p := s.changePool(pool)
	p.Hints += delta
	return p.Hints
}
