package leader

import (
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/plan"
)

// A job whose source or input cannot be read now, but may come back, stays queued in the state and is
// left out of its pool's plan. So it takes no slot, and uses up no attempt. The same goes for a job
// whose gateway is away.

// explainWithholding says why a job is left out of the plan, or returns "".
func (t *term) explainWithholding(j *fsm.Job, awaited map[string]string) string {
	if t.config.AwaitsGateway != nil && t.config.AwaitsGateway(j) {
		return "waiting for its OCluster client or its gateway to come back"
	}
	for _, id := range j.Needs() {
		if why, ok := awaited[id]; ok {
			return "waiting for its uploaded directory or an input: " + why
		}
	}
	return ""
}

// takeGrants returns the grants that a pool's planner has decided on. Jobs that are waiting for
// files or a gateway are taken out of the plan instead. The lock is held.
func (t *term) takeGrants(p *pool) []plan.Grant {
	grants := p.plan.TakeGrants()
	if len(grants) == 0 {
		return nil
	}
	awaited := t.config.AwaitedFiles()
	var kept []plan.Grant
	for ; len(grants) > 0; grants = p.plan.TakeGrants() {
		// Repeat, because each withheld grant frees a slot for the next job.
		for _, g := range grants {
			var j *fsm.Job
			t.store.View(func(s *fsm.State) { j, _ = s.Job(g.Job) })
			if j == nil || t.explainWithholding(j, awaited) == "" {
				kept = append(kept, g)
				continue
			}
			t.withheld[g.Job] = true
			p.plan.ResolveGrant(g.Job, false)
		}
	}
	return kept
}

// releaseWithheldJobs returns jobs to the plan once their gateway is back, and their files are
// available again or lost for good. The lock is held.
func (t *term) releaseWithheldJobs() {
	awaited := t.config.AwaitedFiles()
	released := map[*pool][]*fsm.Job{}
	for _, id := range slices.Sorted(maps.Keys(t.withheld)) {
		var j *fsm.Job
		t.store.View(func(s *fsm.State) { j, _ = s.Job(id) })
		isQueued := j != nil && j.State == pb.JobState_JOB_STATE_QUEUED
		if isQueued && t.explainWithholding(j, awaited) != "" {
			continue
		}
		delete(t.withheld, id)
		if isQueued && t.pools[j.Pool] != nil {
			released[t.pools[j.Pool]] = append(released[t.pools[j.Pool]], j)
		}
	}
	for p, jobs := range released {
		p.plan.Batch(func() { // Otherwise the oldest jobs would take the free slots, ahead of urgent ones.
			for _, j := range jobs {
				p.plan.Queue(plan.JobOf(j))
			}
		})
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
