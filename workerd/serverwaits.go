package workerd

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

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
		w.awaited.recordWait(server)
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

const (
	awaitedServerLifetime = 5 * time.Minute
	maxAwaitedServers     = 8
)

// awaitedServers remembers the servers for which jobs have waited lately.
type awaitedServers struct {
	mu   sync.Mutex
	last map[string]time.Time
}

func (s *awaitedServers) recordWait(server string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.last = map[string]time.Time{}
	}
	s.last[strings.ToValidUTF8(server, "?")] = time.Now()
	s.forgetOld()
}

func (s *awaitedServers) forgetOld() {
	maps.DeleteFunc(s.last, func(_ string, at time.Time) bool { return time.Since(at) >= awaitedServerLifetime })
}

// listRecent returns Heartbeat.awaited_servers.
func (s *awaitedServers) listRecent() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgetOld()
	names := slices.SortedFunc(maps.Keys(s.last), func(a, b string) int { return s.last[b].Compare(s.last[a]) })
	return names[:min(len(names), maxAwaitedServers)]
}
