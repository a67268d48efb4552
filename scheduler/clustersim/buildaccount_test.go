//go:build linux

package clustersim

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// buildAccount is the account of all builds, kept outside the cluster.
type buildAccount struct {
	record *record
	// isRestoring keeps new builds from hanging, since a restore loses the cancellations that would end them.
	isRestoring atomic.Bool

	mu      sync.Mutex
	byLease map[uint64]*build
}

// build is one run of a job.
type build struct {
	task     executor.Task
	on       *endpoint
	hasEnded bool
	exit     pb.OutcomeKind // how the build has ended by itself; unspecified: it has not
	// Its worker has recorded the exit, and was alive afterwards.
	isRecorded bool
	ended      time.Time
	// announced is when its worker began a session whose hello surely had the exit; zero: never.
	announced time.Time
}

// helloLimit is the longest time between a worker's hello and its welcome.
const helloLimit = 7 * time.Second

// noteSession notes that a worker has begun a session.
func (a *buildAccount) noteSession(worker *host) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range a.byLease {
		if b.on.host == worker && b.isRecorded && b.announced.IsZero() && time.Since(b.ended) > helloLimit {
			b.announced = time.Now()
		}
	}
}

// isKnownAtGrantOf reports whether the cluster had heard of a build's exit when it granted the next attempt.
// The cluster's time is only nearly right, so a grant up to a second before that hello counts too.
func (b build) isKnownAtGrantOf(next *fsm.Attempt) bool {
	return next.Worker == b.on.host.name && !b.announced.IsZero() && time.UnixMilli(next.Started).Add(time.Second).After(b.announced)
}

// mayBeEvictedAfterHello reports whether an operator may have evicted a build's attempt after the hello that announced
// its exit. The cluster waits for a report only if the lease is over by then.
func (b build) mayBeEvictedAfterHello(a *fsm.Attempt) bool {
	return a.Outcome.Kind == pb.OutcomeKind_OUTCOME_EVICTED && time.UnixMilli(a.Ended).Add(time.Second).After(b.announced)
}

// listRunningBuilds returns copies of the builds that still run.
func (a *buildAccount) listRunningBuilds() (running []build) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range a.byLease {
		if !b.hasEnded && !b.on.isDead() {
			running = append(running, *b)
		}
	}
	return running
}

// findRunningBuild describes a build that still runs, or returns "".
func (a *buildAccount) findRunningBuild() string {
	if running := a.listRunningBuilds(); len(running) > 0 {
		return fmt.Sprintf("job %s still runs on %s", running[0].task.Job, running[0].on.host.name)
	}
	return ""
}

func (a *buildAccount) recordStart(task executor.Task, on *endpoint) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.record.note("%s builds job %s, attempt %d, lease %d", on.host.name, task.Job, task.Attempt, task.Lease)
	if a.byLease[task.Lease] != nil {
		a.record.report("lease-twice", "lease %d of job %s", task.Lease, task.Job)
	}
	for _, other := range a.byLease {
		if task.Spec.AtMostOnce && other.task.Job == task.Job {
			a.record.report("started-twice", "job %s has leases %d and %d", task.Job, other.task.Lease, task.Lease)
		}
		isRunning := !other.hasEnded && !other.on.isDead()
		if isRunning && task.Spec.Concurrency != nil && other.task.Spec.Concurrency != nil {
			a.record.report("key-twice", "job %s on %s and job %s on %s", task.Job, on.host.name, other.task.Job, other.on.host.name)
		}
	}
	a.byLease[task.Lease] = &build{task: task, on: on}
}

// recordEnd notes the end of a build. exit is unspecified if the build was stopped.
func (a *buildAccount) recordEnd(lease uint64, exit pb.OutcomeKind) {
	a.mu.Lock()
	defer a.mu.Unlock()
	b := a.byLease[lease]
	b.hasEnded, b.ended = true, time.Now()
	if !b.on.isDead() {
		b.exit = exit
	}
}

// noteRecorded notes that a build's worker has recorded its exit.
func (a *buildAccount) noteRecorded(lease uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	b := a.byLease[lease]
	// A success counts only together with its artifacts.
	b.isRecorded = !b.on.isDead() && (b.task.Spec.Artifacts == nil || b.exit == pb.OutcomeKind_OUTCOME_FAILED)
}

// findBuilder returns the worker on which a job has started, or nil.
func (a *buildAccount) findBuilder(job string) *host {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, b := range a.byLease {
		if b.task.Job == job {
			return b.on.host
		}
	}
	return nil
}

// findBuild returns a copy of a lease's build, and whether it has started.
func (a *buildAccount) findBuild(lease fsm.LeaseID) (build, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if b := a.byLease[uint64(lease)]; b != nil {
		return *b, true
	}
	return build{}, false
}
