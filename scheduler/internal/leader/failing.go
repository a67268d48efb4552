package leader

import (
	"fmt"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/chans"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/plan"
)

// ClearFailures forgets what has failed on some workers of a pool, so that they are no longer held back.
func (l *Leader) ClearFailures(pool string, workers []string) {
	t, err := l.currentTerm()
	if err != nil {
		return // the next leader begins without any
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p, ok := t.pools[pool]
	if !ok {
		return
	}
	for _, name := range workers {
		p.plan.ClearFailures(name)
	}
	chans.Wake(t.results.wake)
}

// mentionStreak adds to the message of a failed attempt that its worker keeps failing, if it does. The
// count leaves out results that are still in flight.
func (s *session) mentionStreak(lease fsm.LeaseID, o *pb.Outcome) {
	if o.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED {
		return
	}
	extends := false
	s.term.store.View(func(st *fsm.State) {
		j, _, ok := st.Attempt(lease)
		extends = ok && plan.ExtendsStreak(j, o)
	})
	s.term.mu.Lock()
	failures := s.pool.plan.CountFailures(s.name) + 1
	s.term.mu.Unlock()
	if !extends || failures < plan.FailingAfter {
		return
	}
	if o.Message != "" {
		o.Message += "; "
	}
	o.Message += fmt.Sprintf("worker %s has failed %d attempts in a row", s.name, failures)
}

// explainStreak returns a line of explanation if the worker of a job's last attempt keeps failing.
func (t *term) explainStreak(j *fsm.Job) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p, ok := t.pools[j.Pool]; ok {
		return p.plan.ExplainStreak(j.Worker())
	}
	return nil
}
