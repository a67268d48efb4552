package workerd

import (
	"slices"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
)

// This file tells the cluster about jobs that have trouble with a git server or a registry. The leader
// decides whether they move.

// newWaitWatch returns the watch for the attempt of a grant.
func (w *Worker) newWaitWatch(g *pb.Grant) *outage.Watch {
	watch := &outage.Watch{OnMovable: w.StatusChanged}
	watch.OnWait = func(server string, isFirst bool) {
		w.awaited.RecordWait(server)
		if isFirst {
			w.metrics.waits.Inc()
		}
	}
	for _, earlier := range g.ServerWaits {
		watch.Earlier = append(watch.Earlier, outage.WaitPolicy{
			Subject: earlier.Subject, Limit: durationFromMillis(earlier.LimitMs), HasWorked: earlier.HasWorked, IsPublic: earlier.IsPublic,
		})
	}
	return watch
}

// listMovable returns WorkerStatus.movable, the oldest lease first.
func (w *Worker) listMovable() (leases []uint64) {
	for _, a := range w.table.listAttempts() {
		if a.waits.IsMovable() && !a.progress.MayHaveStarted() {
			leases = append(leases, a.lease)
		}
	}
	slices.Sort(leases)
	return leases
}

// moveJobs ends the attempts of those leases that are still movable.
func (w *Worker) moveJobs(leases []uint64) {
	for _, lease := range leases {
		a, ok := w.table.findAttempt(lease)
		if !ok {
			continue
		}
		a.waits.Move(func(why *outage.MovedError) {
			if !a.progress.MayHaveStarted() {
				a.cancel(why)
			}
		})
	}
}

func describeMove(why *outage.MovedError) verdict.Move {
	p := why.Policy
	wait := &pb.ServerWait{Subject: p.Subject, LimitMs: p.Limit.Milliseconds(), HasWorked: p.HasWorked, IsPublic: p.IsPublic}
	return verdict.Move{Reason: why.Error(), Wait: wait}
}
