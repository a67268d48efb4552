//go:build linux

package bridge

import (
	"context"
	"errors"
	"time"

	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
)

// probeTimeout is how long a worker has to answer when another connection wants its name.
const probeTimeout = 5 * time.Second

var errReplaced = errors.New("the worker did not answer on this connection, and has made another one")

func (q *queue) workerKey() string { return q.pool + "/" + q.name }

// reserveName reserves the worker's name. A connection that holds the name loses it if it fails a probe.
func (q *queue) reserveName(ctx context.Context) error {
	for {
		b := q.bridge
		b.mu.Lock()
		old := b.workers[q.workerKey()]
		if old == nil {
			b.workers[q.workerKey()] = q
		}
		b.mu.Unlock()
		if old == nil {
			return nil
		}
		old.dropIfSilent(ctx)
		select {
		case <-old.ended:
		case <-time.After(probeTimeout): // a worker that has answered may be about to exit
			if old.conn.Context().Err() == nil {
				return errors.New("a worker with this name is already connected")
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (q *queue) releaseName() {
	q.bridge.mu.Lock()
	defer q.bridge.mu.Unlock()
	delete(q.bridge.workers, q.workerKey())
	close(q.ended)
}

// dropIfSilent probes the OCluster worker, and ends its connection if no answer comes. It reports
// whether it did.
func (q *queue) dropIfSilent(ctx context.Context) bool {
	// The probe outlives its caller: the leader ends the session sooner than probeTimeout.
	ctx, cancel := context.WithTimeoutCause(context.WithoutCancel(ctx), probeTimeout, errReplaced)
	defer cancel()
	// OCluster has no ping, so ask for the metrics page without a name. An exception is an answer too.
	err := q.worker.Call(ctx, schema.Worker, schema.WorkerAdditionalMetric, vat.Payload{Pointers: 1}, nil)
	if !errors.Is(err, errReplaced) {
		return false
	}
	q.conn.Break(errReplaced)
	return true
}
