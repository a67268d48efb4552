package leader

import (
	"sync"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/scheduler/plan"
)

// proposalResult tells the event loop how a proposal ended: a grant, a submit with a suggested
// worker, a Tick, the revocation of a lease, or a NoteBegun. AwaitPlanner also queues a
// proposalResult, as a barrier.
type proposalResult struct {
	pool            *pool
	job             fsm.JobID
	worker          string
	err             error
	suggestion      *plan.Suggestion
	ticked          bool
	revokeFailed    fsm.LeaseID   // a lease whose revocation must be retried
	noteBegunFailed []fsm.LeaseID // leases that must be recorded as begun again
	caughtUp        chan struct{} // closed once the earlier events are handled
}

// resultQueue carries proposal results from the committing goroutine to the loop.
type resultQueue struct {
	wake chan struct{}

	mu   sync.Mutex
	list []proposalResult
}

func newResultQueue() resultQueue { return resultQueue{wake: make(chan struct{}, 1)} }

func (q *resultQueue) add(one proposalResult) {
	q.mu.Lock()
	q.list = append(q.list, one)
	q.mu.Unlock()
	syncs.Wake(q.wake)
}

// takeAll returns the queued results. It reuses the memory of empty for the next results.
func (q *resultQueue) takeAll(empty []proposalResult) []proposalResult {
	clear(empty)
	q.mu.Lock()
	defer q.mu.Unlock()
	list := q.list
	q.list = empty[:0]
	return list
}
