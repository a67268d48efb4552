//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// chooseHint returns no hint, one that several jobs share, or a new one.
func (l *clusterLevel) chooseHint(d *dice) string {
	return pick(d, "", "app", "library", fmt.Sprint("branch-", len(l.jobs)))
}

// verifyCacheMaps checks that each node knows where the builds with a hint have ended. Their workers
// never prune, unless the hint stands for a real cache.
func (l *clusterLevel) verifyCacheMaps() {
	for _, m := range l.w.running() {
		state := serverOf(m.proc).Store().Copy(nil)
		for _, j := range l.listJobsThatLeftHints() {
			hint, worker := j.request.Spec.CacheHint, j.lastAttempt().Worker
			if !state.HasHint(poolName, hint, worker) {
				l.w.report("hint-lost", "%s does not know that %s has built job %v with hint %s", m.name, worker, j.id, hint)
			}
		}
	}
}

func (l *clusterLevel) listJobsThatLeftHints() []*job {
	return slices.DeleteFunc(slices.Clone(l.jobs), func(j *job) bool {
		return j.result.GetOutcome().GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED || j.request.Spec.CacheHint == "" || j.request.Spec.Caches != nil
	})
}

// findUniqueHints returns, for each worker, a hint that only this worker has.
func (l *clusterLevel) findUniqueHints(state *fsm.State) map[string]string {
	hints := map[string]string{}
	for _, j := range l.listJobsThatLeftHints() {
		hint := j.request.Spec.CacheHint
		if holders := slices.Collect(state.HintWorkers(poolName, hint)); len(holders) == 1 {
			hints[holders[0].Worker] = hint
		}
	}
	return hints
}

// checkCachesSteerAfterFailover breaks the leader of an idle cluster. Jobs must then start where their caches are.
func (s *stage) checkCachesSteerAfterFailover(d *dice) {
	l := s.level.(*clusterLevel)
	s.awaitWorkers()
	leader := s.requireCommit()
	if !canElect(s.machinesExcept(leader)) {
		return
	}
	hints := l.findUniqueHints(serverOf(leader.proc).Store().Copy(nil))
	defer s.endFaults()
	s.begin(pick(d, "kill", "power", "freeze"), leader)
	jobs := map[string]*job{}
	for worker, hint := range hints {
		spec := newSpec(10*time.Millisecond, false)
		spec.CacheHint = hint
		jobs[worker] = l.submitSpec(spec)
	}
	if !s.awaitService(s.machinesExcept(leader)) { // autopilot has just moved a vote
		return
	}
	for worker, j := range jobs {
		s.count("steered-jobs")
		if first := s.awaitJob(j, "finish", hasFinished).Attempts[0]; first.Worker != worker {
			s.report("cache-ignored", "job %v has started on %s, although %s is idle and has its cache", j.id, first.Worker, worker)
		}
	}
}

// awaitWorkers waits until all workers are ready and have their sessions with the leader.
func (s *stage) awaitWorkers() {
	admin := s.level.(*clusterLevel).admin.Admin()
	s.await("worker-stays-away", settleLimit, func() (why string) {
		s.runBeside(func() {
			reply, err := admin.ListWorkers(context.Background(), &pb.ListWorkersRequest{Pool: poolName})
			must(err)
			for _, k := range reply.Workers {
				if k.State != "ready" {
					why = fmt.Sprintf("%s is %s", k.Name, k.State)
				}
			}
		})
		return why
	})
}
