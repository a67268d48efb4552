package plan

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
)

// reviewWaitsForCache plans those jobs again that have followed an ended attempt to its worker, if the
// attempt has left no cache there.
func (p *Pool) reviewWaitsForCache(j *fsm.Job, a *fsm.Attempt) {
	if j.Hint == "" {
		return
	}
	wasCutShort := p.policy.limitsCacheWaits() && !a.Cached && !a.MadeCache()
	if wasCutShort || a.NeverStarted {
		p.CachesLost(a.Worker)
	}
	// The worker may still have an older workspace, but the jobs need the one that was used last.
	if w, ok := p.workers[a.Worker]; ok && a.NeverStarted && jobkind.IsWorkspaceHint(j.Hint) {
		p.replanJobsOf(w, func(waiting *job) bool { return waiting.hint == j.Hint })
	}
}

// CachesLost is called after a worker has lost caches. It plans those jobs again that were waiting
// for the worker because of a cache that is now gone.
func (p *Pool) CachesLost(name string) {
	w, ok := p.workers[name]
	if !ok {
		return
	}
	var cold []*job
	w.reserved.Scan(func(j *job) bool {
		if j.hint != "" && !p.history.Has(j.hint, name) && !slices.Contains(p.pendingCaches.warming[j.hint], name) {
			cold = append(cold, j)
		}
		return true
	})
	p.replanJobs(cold)
	p.requeueWorker(w) // the worker may have been keeping slots free for one of these jobs
	p.matchWorkers()
}
