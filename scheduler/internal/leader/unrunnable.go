package leader

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/scheduler/plan"
)

// CountUnrunnable returns the number of a pool's queued jobs that none of its workers could run. It
// returns 0 if this node does not lead.
func (l *Leader) CountUnrunnable(pool string) (n int) {
	_ = l.inspectPlan(pool, func(p *plan.Pool, workers []*fsm.Worker) { n = p.CountUnrunnable(workers) })
	return n
}

// Unrunnable returns the jobs that CountUnrunnable counts, with their clients.
func (l *Leader) Unrunnable(pool string) (jobs map[fsm.JobID]string, err error) {
	err = l.inspectPlan(pool, func(p *plan.Pool, workers []*fsm.Worker) { jobs = p.Unrunnable(workers) })
	return jobs, err
}

// inspectPlan calls f with a pool's plan and its registered workers, if the pool has queued jobs.
func (l *Leader) inspectPlan(pool string, f func(*plan.Pool, []*fsm.Worker)) error {
	t, err := l.currentTerm()
	if err != nil {
		return err
	}
	var workers []*fsm.Worker
	hasQueue := false
	t.store.View(func(s *fsm.State) {
		p, ok := s.Pool(pool)
		hasQueue = ok && p.Queued > 0
		if hasQueue {
			workers = slices.Collect(s.Workers(pool))
		}
	})
	t.mu.Lock()
	defer t.mu.Unlock()
	if p, ok := t.pools[pool]; ok && hasQueue {
		f(p.plan, workers)
	}
	return nil
}
