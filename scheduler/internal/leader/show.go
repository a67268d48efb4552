package leader

import (
	"fmt"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// ShowPool returns the details of a pool that only the leader knows: which jobs wait and why, what
// each worker is doing, and each client's share and use of the slots. It lists at most limit jobs
// for the queue and for each worker. The caller adds the pool's own record.
func (l *Leader) ShowPool(name string, limit int) (*pb.PoolView, error) {
	t, err := l.currentTerm()
	if err != nil {
		return nil, err
	}
	workers := l.Workers(name)
	view := &pb.PoolView{}
	t.mu.Lock()
	defer t.mu.Unlock()
	p, ok := t.pools[name]
	if !ok {
		return nil, poolNotFound(name)
	}
	t.store.View(func(s *fsm.State) {
		view.Queue = p.plan.Explainer().ShowQueue(s, name, t.store.Now(), limit)
		view.Shares = p.plan.Explainer().ShowShares(s, name)
		for _, w := range workers {
			view.Workers = append(view.Workers, p.plan.Explainer().ShowWorker(s, w, limit))
		}
	})
	p.plan.Explainer().AnnotateQueue(view.Queue)
	if p.pause != nil {
		for _, q := range view.Queue {
			if q.NotBeforeMs == 0 {
				q.Why = "its pool " + p.pause.Words()
			}
		}
	}
	return view, nil
}

// ShowWorker returns a worker with the jobs that it runs and the jobs that wait for it, at most
// limit of each.
func (l *Leader) ShowWorker(pool, name string, limit int) (view *pb.WorkerView, err error) {
	t, err := l.currentTerm()
	if err != nil {
		return nil, err
	}
	var found *pb.Worker
	l.store.View(func(s *fsm.State) {
		if w, ok := s.Worker(pool, name); ok {
			found = fsm.WorkerPB(w)
		}
	})
	if found == nil {
		return nil, &fsm.Refusal{
			Kind:    fsm.NotFound,
			Message: fmt.Sprintf("there is no worker %q in pool %q: 'weir worker list' shows the workers", name, pool),
		}
	}
	t.addLiveStatus([]*pb.Worker{found})
	t.mu.Lock()
	defer t.mu.Unlock()
	p, ok := t.pools[pool]
	if !ok {
		return nil, poolNotFound(pool)
	}
	t.store.View(func(s *fsm.State) { view = p.plan.Explainer().ShowWorker(s, found, limit) })
	return view, nil
}
