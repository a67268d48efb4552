package plan

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// FailingAfter is how many attempts in a row must fail on a worker before it counts as failing.
const FailingAfter = 5

const (
	// firstPause and maxPause are how long a worker that is held back gets no job, in ms.
	firstPause = 60_000
	maxPause   = 30 * 60_000
)

// streak describes the attempts that have failed on a worker since its last success. All pools count
// streaks; holdback.go acts on them.
type streak struct {
	failures int
	clients  []string // whose attempts they were
	pause    int64    // length of the latest pause, in ms; 0: the streak is still too short
	pauseEnd int64
}

// addFailure counts a failed attempt. Only an attempt that began after a pause doubles it: those that
// were already running tell nothing new.
func (s *streak) addFailure(client string, a *fsm.Attempt) {
	s.failures++
	if !slices.Contains(s.clients, client) {
		s.clients = append(s.clients, client)
	}
	if s.failures >= FailingAfter && a.Started >= s.pauseEnd {
		s.pause = min(max(2*s.pause, firstPause), maxPause)
		s.pauseEnd = a.Ended + s.pause
	}
}

// isAtDesk reports whether a person works in the job. Failures are normal there.
func isAtDesk(j *fsm.Job) bool { return j.Interactive || jobkind.IsWorkspaceHint(j.Hint) }

// ExtendsStreak reports whether an outcome of a job counts against the worker.
func ExtendsStreak(j *fsm.Job, o *pb.Outcome) bool {
	isFailure := o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED || o.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_ERROR
	return isFailure && o.MemoryKill != pb.MemoryKill_MEMORY_KILL_OWN_LIMIT && !isAtDesk(j)
}

// recordOutcome notes how an attempt has ended. It must run before the attempt's slots are freed.
func (p *Pool) recordOutcome(j *fsm.Job, a *fsm.Attempt) {
	switch {
	case ExtendsStreak(j, a.Outcome):
		p.extendStreak(j.Client, a)
		p.addCacheFailure(j.Hint, a.Worker)
	case a.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED && !isAtDesk(j):
		p.clearCacheFailures(j.Hint, a.Worker)
		p.endStreak(a.Worker)
	}
}

func (p *Pool) extendStreak(client string, a *fsm.Attempt) {
	s, ok := p.streaks[a.Worker]
	if !ok {
		s = &streak{}
		p.streaks[a.Worker] = s
	}
	s.addFailure(client, a)
	if s.failures == FailingAfter || p.overtakesHeldBack(a.Worker) {
		p.reviewHolds()
	}
}

func (p *Pool) endStreak(worker string) {
	wasFailing := p.isFailing(worker)
	delete(p.streaks, worker)
	if wasFailing {
		p.reviewHolds()
	}
}

// ClearFailures forgets what has failed on a worker, as after a repair.
func (p *Pool) ClearFailures(worker string) {
	for hint := range p.cacheFailures {
		p.clearCacheFailures(hint, worker)
	}
	p.endStreak(worker)
	p.matchWorkers()
}

// CountFailures returns how many attempts have failed on a worker since its last success.
func (p *Pool) CountFailures(worker string) int {
	if s, ok := p.streaks[worker]; ok {
		return s.failures
	}
	return 0
}

func (p *Pool) isFailing(worker string) bool { return p.CountFailures(worker) >= FailingAfter }

// ShowStreak describes a worker that keeps failing. It returns nil for any other.
func (p *Pool) ShowStreak(worker string) *pb.FailureStreak {
	if !p.isFailing(worker) {
		return nil
	}
	s := p.streaks[worker]
	shown := &pb.FailureStreak{Failures: uint32(s.failures)}
	if w, ok := p.workers[worker]; ok && w.isHeldBack {
		shown.HeldBack, shown.NextTryMsFromNow = true, max(s.pauseEnd-p.now, 0)
	}
	return shown
}

// ExplainStreak returns a line about a worker that keeps failing, and none about any other.
func (p *Pool) ExplainStreak(worker string) []string {
	s := p.ShowStreak(worker)
	if s == nil {
		return nil
	}
	line := fmt.Sprintf("worker %q has failed %d attempts in a row", worker, s.Failures)
	switch {
	case s.NextTryMsFromNow > 0:
		left := time.Duration(s.NextTryMsFromNow) * time.Millisecond
		line += fmt.Sprintf(", and is held back for another %v", max(left.Round(time.Second), time.Second))
	case s.HeldBack:
		line += ", and gets one job at a time"
	}
	return []string{line}
}
