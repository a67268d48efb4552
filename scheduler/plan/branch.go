package plan

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A job that names a branch for its caches uses that branch's own copies of them, which stay on the worker
// that has made them. All branches of a project have the same cache hint, so the hint does not say where
// those copies are. The planner therefore remembers on which worker each branch has last built.

// rememberedBranchJobs is how many of the latest jobs of branches the planner remembers at least.
const rememberedBranchJobs = 4096

type branchID [16]byte

// Branch identifies the jobs that use the same copies of caches.
// Both ids are hashes of the client, the branch and the job's other settings that select caches.
// sameCommand also covers the command, and is looked up first.
type Branch struct{ anyCommand, sameCommand branchID }

// branchOf returns nil for a job without copies of its own.
func branchOf(j *fsm.Job) *Branch {
	if j.CacheBranch() == "" {
		return nil
	}
	spec := decodeSpec(j)
	command := cmp.Or(spec.GetCommand(), spec.GetSandbox().GetCommand())
	parts := []string{j.Client, j.Hint, j.CacheBranch(), spec.GetCacheKey(), spec.GetSandbox().GetImage(), spec.GetPlatform()}
	anyCommand := sha256.Sum256(fmt.Appendf(nil, "%q %q", parts, j.Labels))
	sameCommand := sha256.Sum256(fmt.Appendf(nil, "%x %q %q", anyCommand, command.GetDir(), command.GetArgv()))
	return &Branch{branchID(anyCommand[:]), branchID(sameCommand[:])}
}

// branchWorkers says where branches have last built. When recent is full, it replaces older.
type branchWorkers struct{ recent, older map[branchID]string }

func (w *branchWorkers) recordWorker(b *Branch, worker string) {
	if b == nil {
		return
	}
	if w.recent == nil || len(w.recent) >= 2*rememberedBranchJobs {
		w.older = w.recent
		w.recent = map[branchID]string{}
	}
	w.recent[b.anyCommand] = worker
	w.recent[b.sameCommand] = worker
}

// mayLeaveBranchCopy reports whether an attempt's build has run to its end. A failed one still leaves
// the caches outside its checkout. a may be nil.
func mayLeaveBranchCopy(a *fsm.Attempt) bool {
	if a == nil || a.NeverStarted {
		return false
	}
	o := a.Outcome
	isOwnFailure := o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && o.GetMachineFault() == pb.MachineFault_MACHINE_FAULT_UNSPECIFIED
	return isOwnFailure || o.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED
}

// loadFinished fills a new leader's table from a pool's finished jobs.
func (w *branchWorkers) loadFinished(s *fsm.State, pool string) {
	hasLeftCopy := func(j *fsm.Job) bool {
		return j.About.GetCacheBranch() != "" && mayLeaveBranchCopy(j.Last())
	}
	for _, j := range slices.Backward(s.LastFinished(fsm.Filter{Pool: pool, Limit: rememberedBranchJobs, Also: hasLeftCopy})) {
		w.recordWorker(branchOf(j), j.Worker())
	}
}

// findBranchWorker returns the name of the worker that has the job's own copies, or "".
func (p *Pool) findBranchWorker(j *job) string {
	b := j.branch
	t := p.branchWorkers
	if b == nil {
		return ""
	}
	name := cmp.Or(t.recent[b.sameCommand], t.older[b.sameCommand], t.recent[b.anyCommand], t.older[b.anyCommand])
	if slices.Contains(p.lastResorts(j.hint, p.lost[j.id]), name) {
		return ""
	}
	return name
}

// preferBranchWorker returns the worker with the job's own copies, or nil if that is not worth the wait.
func (p *Pool) preferBranchWorker(j *job) *worker {
	w, ok := p.workers[p.findBranchWorker(j)]
	if !ok || !w.isActive() || !j.class.fitsWorker(w) {
		return nil
	}
	costs := p.history.Costs(j.client, j.hint)
	maxWait := costs.maxCacheWait()
	if p.policy.limitsCacheWaits() && j.class.idleReady.Len() > 0 {
		maxWait = costs.maxIdleWait()
	}
	if w.expectedWait(j.slotsOn(w), w.workload, p.now) > max(maxWait, 0) || !p.mayWaitFor(w, j) {
		return nil
	}
	return w
}
