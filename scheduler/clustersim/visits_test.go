//go:build linux

package clustersim

import (
	"sync"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/workerd/executor"
)

// visitAccount is the account of what workers have done with their leases, apart from the builds themselves.
type visitAccount struct {
	mu      sync.Mutex
	byLease map[fsm.LeaseID]*visit
}

// visit is the stay of a job on a worker, from the fetch of its source to the delivery of its artifacts.
type visit struct {
	task     executor.Task
	on       *endpoint
	hasEnded bool // the executor has returned; the upload of the artifacts follows

	awaitsServerSince time.Time // zero: it does not wait for the git server
	hasLackedAccess   bool
	isDeliveredLate   bool // its worker has begun to deliver the artifacts after the attempt
	isForfeited       bool // an operator has given up on its artifacts
}

// hasGivenUpOnServer reports whether the visit has ended before the command, because of the git server.
func (v visit) hasGivenUpOnServer() bool {
	return v.hasLackedAccess || (v.hasEnded && !v.awaitsServerSince.IsZero())
}

// beginVisit returns the function that notes the visit's end.
func (a *visitAccount) beginVisit(task executor.Task, on *endpoint) (end func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.byLease[fsm.LeaseID(task.Lease)] = &visit{task: task, on: on}
	return func() { a.changeVisit(task.Lease, func(v *visit) { v.hasEnded = true }) }
}

func (a *visitAccount) changeVisit(lease uint64, change func(*visit)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(a.byLease[fsm.LeaseID(lease)])
}

// findVisit returns a copy of a lease's visit, which is zero if the lease has not reached an executor.
func (a *visitAccount) findVisit(lease fsm.LeaseID) visit {
	a.mu.Lock()
	defer a.mu.Unlock()
	if v := a.byLease[lease]; v != nil {
		return *v
	}
	return visit{}
}

// listVisits returns copies of the visits to a worker that meet a condition.
func (a *visitAccount) listVisits(k *worker, isWanted func(visit) bool) (found []visit) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, v := range a.byLease {
		if v.on.host == k.host && isWanted(*v) {
			found = append(found, *v)
		}
	}
	return found
}

// isUnderWay reports whether a live worker's executor has the job.
func (v visit) isUnderWay() bool { return v.on != nil && !v.hasEnded && !v.on.isDead() }

// isDeployment reports whether the job has a concurrency key, or runs at most once.
func (v visit) isDeployment() bool {
	return v.task.Spec.GetConcurrency() != nil || v.task.Spec.GetAtMostOnce()
}
