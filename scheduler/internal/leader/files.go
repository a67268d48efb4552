package leader

import (
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/plan"
)

// A job whose source or input cannot be read now, but may come back, stays queued in the state and is
// left out of its pool's plan. So it takes no slot, and uses up no attempt.

// explainAwaitedFiles says why a job cannot get its files now, or returns "".
func explainAwaitedFiles(j *fsm.Job, awaited map[string]string) string {
	for _, id := range j.Needs() {
		if why, ok := awaited[id]; ok {
			return "waiting for its uploaded directory or an input: " + why
		}
	}
	return ""
}

// takeGrants returns the grants that a pool's planner has decided on. Jobs that are waiting for
// files are taken out of the plan instead. The lock is held.
func (t *term) takeGrants(p *pool) []plan.Grant {
	grants := p.plan.TakeGrants()
	if len(grants) == 0 {
		return nil
	}
	awaited := t.config.AwaitedFiles()
	if len(awaited) == 0 {
		return grants
	}
	var kept []plan.Grant
	for ; len(grants) > 0; grants = p.plan.TakeGrants() {
		// Repeat, because each withheld grant frees a slot for the next job.
		for _, g := range grants {
			var j *fsm.Job
			t.store.View(func(s *fsm.State) { j, _ = s.Job(g.Job) })
			if j == nil || explainAwaitedFiles(j, awaited) == "" {
				kept = append(kept, g)
				continue
			}
			t.awaitingFiles[g.Job] = true
			p.plan.ResolveGrant(g.Job, false)
		}
	}
	return kept
}

// releaseJobsWithFiles returns jobs to the plan once their files are available again, or are lost
// for good. The lock is held.
func (t *term) releaseJobsWithFiles() {
	awaited := t.config.AwaitedFiles()
	for _, id := range slices.Sorted(maps.Keys(t.awaitingFiles)) {
		var j *fsm.Job
		t.store.View(func(s *fsm.State) { j, _ = s.Job(id) })
		isQueued := j != nil && j.State == pb.JobState_JOB_STATE_QUEUED
		if isQueued && explainAwaitedFiles(j, awaited) != "" {
			continue
		}
		delete(t.awaitingFiles, id)
		if isQueued && t.pools[j.Pool] != nil {
			t.pools[j.Pool].plan.Queue(plan.JobOf(j))
		}
	}
}

// lacksArtifacts reports whether the artifacts bundle that an outcome names is missing from the
// cluster. A recovery can lose the bundle after the worker has stored it.
func (t *term) lacksArtifacts(o *pb.Outcome) (lacks bool) {
	id := o.GetArtifactsBundle()
	if id == "" {
		return false
	}
	t.store.View(func(s *fsm.State) {
		b, ok := s.Bundle(id)
		lacks = !ok || !b.Committed
	})
	return lacks || t.config.IsLost(id)
}
