package lead

import (
	"sync"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/scheduler/plan"
)

// proposalResult tells the loop the outcome of a proposal: a grant, a submit with a suggestion, a Tick,
// the end of a dismissed worker's lease, or a record of begun leases.
type proposalResult struct {
	pool            *pool
	job             fsm.JobID
	worker          string
	err             error
	suggestion      *plan.Suggestion
	ticked          bool
	revokeFailed    fsm.LeaseID   // that could not be taken back
	noteBegunFailed []fsm.LeaseID // that could not be noted
}

// resultQueue is a queue into the loop from the goroutine that commits.
type resultQueue struct {
	wake chan struct{}

	mu   sync.Mutex
	list []proposalResult
}

func newResultQueue() resultQueue { return resultQueue{wake: make(chan struct{}, 1)} }

func (n *resultQueue) add(one proposalResult) {
	n.mu.Lock()
	n.list = append(n.list, one)
	n.mu.Unlock()
	n.wakeLoop()
}

func (n *resultQueue) wakeLoop() {
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

// takeAll swaps the queue with an empty slice.
func (n *resultQueue) takeAll(empty []proposalResult) []proposalResult {
	clear(empty)
	n.mu.Lock()
	defer n.mu.Unlock()
	list := n.list
	n.list = empty[:0]
	return list
}
