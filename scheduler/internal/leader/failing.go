package leader

import (
	"fmt"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/plan"
)

// ClearFailures forgets the recorded failures of some workers of a pool, so that they are no longer
// held back.
func (l *Leader) ClearFailures(pool string, workers []string) {
	t, err := l.currentTerm()
	if err != nil {
		return // the next leader starts with no recorded failures anyway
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
	syncs.Wake(t.results.wake)
}

// mentionBlame appends a note to a failed attempt's message if the worker keeps failing work that
// succeeds on other workers.
func (s *session) mentionBlame(lease fsm.LeaseID, o *pb.Outcome) {
	if o.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED {
		return
	}
	counts := false
	s.term.store.View(func(st *fsm.State) {
		j, a, ok := st.Attempt(lease)
		counts = ok && plan.MayBeWorkersFault(j, a.No, o)
	})
	s.term.mu.Lock()
	blame := s.pool.plan.ShowBlame(s.name)
	s.term.mu.Unlock()
	if !counts || blame == nil {
		return
	}
	if o.Message != "" {
		o.Message += "; "
	}
	o.Message += fmt.Sprintf("worker %s has failed %d attempts at work that succeeds elsewhere", s.name, blame.Failures)
}

// explainBlame returns a line of explanation if the worker of a job's last attempt keeps failing
// work that succeeds on other workers.
func (t *term) explainBlame(j *fsm.Job) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p, ok := t.pools[j.Pool]; ok {
		return p.plan.Explainer().ExplainBlame(j.Worker())
	}
	return nil
}
