//go:build linux

package bridge

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/workerd"
)

// queue implements OCluster's Queue interface, from which one worker pops its jobs.
type queue struct {
	bridge   *Bridge
	conn     *vat.Conn
	worker   *vat.Ref // the worker's Worker object
	pool     string
	name     string
	stop     context.CancelFunc // stops the weir worker
	ended    chan struct{}      // closed when the weir worker has stopped
	requests chan *jobRequest
	slots    int
	daemon   atomic.Pointer[workerd.Worker] // the weir worker that represents this OCluster worker

	mu              sync.Mutex
	active          bool
	pendingRequests int       // pop calls that wait for a job
	running         int       // jobs handed to the worker
	countsChangedAt time.Time // when either count last changed
}

// idleTimeout is how long an OCluster worker with free slots may go without requesting a job and
// still count as ready. Such a worker makes no requests during its health check, or while it runs a
// job that it counts as several slots.
const idleTimeout = 5 * time.Second

// unreadyReason returns why the worker accepts no jobs now, or "" if it does.
func (q *queue) unreadyReason() string {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case !q.active:
		return "the OCluster worker has paused itself"
	case q.pendingRequests == 0 && q.running < q.slots && time.Since(q.countsChangedAt) > idleTimeout:
		return "the OCluster worker is not requesting more jobs"
	}
	return ""
}

// adjustCounts adds to the numbers of pending requests and running jobs.
func (q *queue) adjustCounts(asking, running int) {
	q.mu.Lock()
	q.pendingRequests += asking
	q.running += running
	q.countsChangedAt = time.Now()
	q.mu.Unlock()
	q.reportStatus()
}

func (q *queue) reportStatus() {
	if w := q.daemon.Load(); w != nil {
		w.StatusChanged()
	}
}

// maxJobs returns the number of jobs that the OCluster worker is running or requesting. That may be
// fewer than its slots, because it counts some jobs as two or three slots.
func (q *queue) maxJobs() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.pendingRequests + q.running
}

func (q *queue) isIdle() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.running == 0
}

// jobRequest is a worker's pop call. The worker supplies the object that will represent the job.
type jobRequest struct {
	job  *vat.Ref
	task chan func(capnp.Builder) // receives the encoder of the job
}

// Released implements vat.Object: the worker has left.
func (q *queue) Released() {
	q.stop()
	q.worker.Release()
}

// Call implements vat.Object.
func (q *queue) Call(c *vat.Call) vat.Work {
	switch {
	case c.Interface != schema.Queue:
	case c.Method == schema.QueuePop:
		job := c.Capability(c.Params.Pointer(0))
		if job == nil {
			return vat.Done(vat.Payload{}, errors.New("the request for a job has no job object"))
		}
		return func(ctx context.Context) (vat.Payload, error) { return q.waitForJob(ctx, job) }
	case c.Method == schema.QueueSetActive:
		q.mu.Lock()
		q.active = c.Params.Bit(0)
		q.mu.Unlock()
		q.reportStatus()
		return vat.Done(vat.Payload{}, nil)
	}
	return vat.NoMethod(c)
}

// waitForJob answers a pop call. It fails only if ctx ends, since an error makes the OCluster worker
// exit.
func (q *queue) waitForJob(ctx context.Context, job *vat.Ref) (vat.Payload, error) {
	p := &jobRequest{job: job, task: make(chan func(capnp.Builder), 1)}
	q.adjustCounts(1, 0)
	select {
	case q.requests <- p: // the runner now counts the request as a running job
		describe := <-p.task // the runner sends the task at once
		return vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) { describe(b.Struct(0, 1, 5)) }}, nil
	case <-ctx.Done():
		q.adjustCounts(-1, 0)
		job.Release()
		return vat.Payload{}, context.Cause(ctx)
	}
}

// updateTimeout is how long a worker may take to update itself, which includes pulling an image.
const updateTimeout = 15 * time.Minute

// selfUpdate tells the worker to install its next release and restart, which ends the connection.
func (q *queue) selfUpdate(ctx context.Context) error {
	late := fmt.Errorf("the OCluster worker did not restart within %v: check its log, and update it by hand", updateTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, updateTimeout, late)
	defer cancel()
	err := q.worker.Call(ctx, schema.Worker, schema.WorkerSelfUpdate, vat.Payload{}, nil)
	if e, ok := errors.AsType[*vat.Exception](err); ok && e.Kind == vat.Disconnected {
		select {
		case <-q.conn.Context().Done():
		case <-ctx.Done():
		}
	}
	switch {
	case q.conn.Context().Err() != nil: // the worker is restarting, which also cancels ctx
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil:
		return errors.New("the worker did not restart")
	}
	return err
}
