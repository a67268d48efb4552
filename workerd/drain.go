package workerd

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

const (
	// lateGrantWait is how long a draining worker still accepts grants. The leader may have sent
	// them before it learned of the drain.
	lateGrantWait = 250 * time.Millisecond
	// stopNoticeWait is the least time that a worker keeps its session after it has begun to hand its
	// jobs back. An idle worker would otherwise exit before it has sent its status, and count as dead.
	stopNoticeWait = 250 * time.Millisecond
	// finalDeliveryTimeout is how long a worker that was told to stop at once tries to deliver
	// results.
	finalDeliveryTimeout = 5 * time.Second
	// deliveryPollInterval is how often a leaving worker checks whether everything is delivered.
	deliveryPollInterval = 20 * time.Millisecond
)

// Drain makes the worker take no new jobs, wait for the running ones, deliver their
// results and logs, and stop. Calling it again does nothing.
func (w *Worker) Drain() { w.shutdown.enterPhase(phaseDraining, byOperator) }

// Stop makes the worker kill its jobs, report them so that they run elsewhere, and stop.
// It may follow Drain.
func (w *Worker) Stop() { w.shutdown.enterPhase(phaseStopping, byOperator) }

// runUntilShutdown waits until the worker is told to drain or stop, or until background ends
// because the cluster refuses the worker. It returns once no job runs and the results and logs are
// delivered, as far as that is possible.
func (w *Worker) runUntilShutdown(ctx, background context.Context) {
	ended := context.AfterFunc(ctx, w.Stop)
	defer ended()
	refused := background.Done()
	select {
	case <-w.shutdown.begun:
	case <-refused:
	}
	if !w.shutdown.isStopping() && !syncs.IsClosed(refused) {
		running, _ := w.table.currentLoad()
		w.log.Info("draining: waiting for running jobs to end", "running", running, "update", w.shutdown.isCaused(byUpdate))
		w.logAwaitedJobs()
		w.StatusChanged()
		if !w.shutdown.isCaused(byRetirement) {
			// A worker that retires by its own decision can wait as long as its jobs need, so it
			// does not warn their users.
			w.consoles.AnnounceShutdown("worker " + w.cfg.Name + " is about to stop: save your work, and end this command")
		}
		w.waitIdle(refused)
	}
	if syncs.IsClosed(refused) {
		w.shutdown.enterPhase(phaseStopping, byRefusal)
	}
	if w.shutdown.isStopping() {
		stoppedAt := time.Now()
		w.killAll()
		timeout := min(finalDeliveryTimeout, w.cfg.DrainWait)
		if w.isHandingBack() {
			timeout = w.cfg.DrainWait
		}
		w.awaitDelivery(refused, nil, timeout)
		if w.isHandingBack() && w.session.Link() != nil {
			time.Sleep(stopNoticeWait - time.Since(stoppedAt))
		}
		return
	}
	w.awaitFullDelivery(refused)
	w.awaitDelivery(refused, w.shutdown.stopping, w.cfg.DrainWait)
}

// logAwaitedJobs logs the jobs that a drain waits for. An operator who starts the drain with a
// signal gets no other answer.
func (w *Worker) logAwaitedJobs() {
	for _, a := range w.table.listAttempts() {
		var spec pb.JobSpec
		_ = proto.Unmarshal(a.grant.Spec, &spec) // the attempt itself reports an unreadable spec
		w.log.Info("waiting for a job", "job", a.grant.Job, "client", a.grant.Client, "age", time.Since(a.granted).Round(time.Second).String(),
			"time_limit", durationFromMillis(a.grant.TimeLimitMs).String(), "shell", executor.IsShell(&spec),
			"to_end_it", fmt.Sprint("weir job cancel ", a.grant.Job))
	}
}

// waitIdle waits until no job runs and no new one can start, or until the worker is
// stopped or refused.
func (w *Worker) waitIdle(refused <-chan struct{}) {
	late := time.After(lateGrantWait)
	for {
		if late == nil && w.table.closeWhenIdle("the worker is shutting down") {
			return
		}
		select {
		case <-w.table.wake:
		case <-late:
			late = nil
		case <-w.shutdown.stopping:
			return
		case <-refused:
			return
		}
	}
}

// killAll kills every attempt and waits until all have ended.
func (w *Worker) killAll() {
	w.trash.Stop() // an attempt may be waiting for a deletion
	w.table.refuseNewGrants("worker was shut down")
	running, _ := w.table.currentLoad()
	w.log.Info("stopping: killing running jobs", "running", running)
	w.StatusChanged()
	for _, a := range w.table.listAttempts() {
		cause := executor.ErrKilled
		if w.isHandingBack() {
			cause = describeHandBack(a)
		}
		a.stop(cause)
	}
	for running > 0 {
		<-w.table.wake
		running, _ = w.table.currentLoad()
	}
}

// awaitDelivery waits until the cluster has acknowledged every result and completed every log, and
// all caches are saved. It gives up when refused or hurry is closed, or after the timeout.
// Undelivered results and logs stay on disk for the next start.
func (w *Worker) awaitDelivery(refused, hurry <-chan struct{}, timeout time.Duration) {
	over := time.After(timeout)
	tick := time.Tick(deliveryPollInterval)
	for {
		logs, bytes, _ := w.spool.Usage()
		results := w.journal.Waiting()
		isDelivered := logs == 0 && results == 0
		if isDelivered && w.files.CountSaves() == 0 {
			return
		}
		select {
		case <-tick:
			continue
		case <-refused:
		case <-hurry:
		case <-over:
		}
		if isDelivered {
			w.log.Info("stopping without saving all caches for other workers", "caches", w.files.CountSaves())
			return
		}
		w.log.Warn("stopping with undelivered results or logs: the next start delivers them",
			"unacknowledged_results", results, "unsealed_logs", logs, "unsealed_bytes", bytes)
		return
	}
}
