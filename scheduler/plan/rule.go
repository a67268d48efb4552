package plan

import (
	"slices"

	"github.com/tidwall/btree"
)

// shareRule decides whose turn it is when clients compete for slots. There are two: loadRule and
// fairStartRule.
type shareRule interface {
	// newBacklog returns an empty backlog for one class.
	newBacklog() backlog
	// placeOf returns the time by which the planner's trees order a job with this fair start time.
	placeOf(fairStart int64) int64
	// goesBefore reports whether a's turn comes before b's, as things stand now.
	goesBefore(a, b *job) bool
	// passedOverSince returns the time from which a wide job's Policy.WideAfter counts, given that
	// its turn has just come.
	passedOverSince(j *job) int64
	// overtakesWideJob reports whether j goes before a job that a worker reserves slots for.
	overtakesWideJob(j, wide *job) bool
	// takeTurn returns the job of the backlog that a worker takes when it is j's turn. j may be nil.
	takeTurn(w *worker, j *job) *job
	// nextCandidate picks a worker's next job from its own queue or the backlog. It returns nil if
	// both are empty, or have only jobs that wait for their cache to be built.
	nextCandidate(w *worker) *job
}

// backlog holds the jobs of one class that wait for any worker.
type backlog interface {
	Len() int
	add(j *job)
	remove(j *job)
	// first returns the job whose turn is next, or nil.
	first() *job
	// firstMatching returns the first wanted job among the first few, or nil.
	firstMatching(wanted func(*job) bool) *job
	// reorder is called after the loads of all clients have changed.
	reorder()
}

func (p *Pool) newRule() shareRule {
	if p.policy.ByLoad {
		return loadRule{p}
	}
	return fairStartRule{p}
}

// updateRule switches to the policy's rule, if that has changed. No job may be in a queue or an admission queue.
func (p *Pool) updateRule() {
	if p.rule == p.newRule() {
		return
	}
	p.rule = p.newRule()
	for _, c := range p.classes {
		c.waiting = p.rule.newBacklog()
	}
	for _, j := range p.jobs {
		j.fairStart = p.rule.placeOf(j.stateFairStart)
		j.tradedWith = nil
	}
}

// sortByTurn sorts jobs in the order in which they should be placed. An interactive job moves
// before the first job of its client that it outranks.
func (p *Pool) sortByTurn(jobs []*job) {
	slices.SortFunc(jobs, compareBy(p.rule.goesBefore))
	for i, j := range jobs {
		if !j.class.interactive {
			continue
		}
		if first := slices.IndexFunc(jobs[:i], j.outranks); first >= 0 {
			copy(jobs[first+1:], jobs[first:i])
			jobs[first] = j
		}
	}
}

// compareBy turns a strict order into a comparison for sorting.
func compareBy[T any](less func(a, b T) bool) func(a, b T) int {
	return func(a, b T) int {
		if less(a, b) {
			return -1
		}
		return 1
	}
}

// fairStartRule is OCluster's rule. The state gives each job a fair start time at its submit, and jobs
// start in that order. A worker's own queue goes before the backlog.
type fairStartRule struct{ *Pool }

func (fairStartRule) newBacklog() backlog               { return fairStartBacklog{newTree(backlogLess)} }
func (fairStartRule) placeOf(fairStart int64) int64     { return fairStart }
func (fairStartRule) goesBefore(a, b *job) bool         { return backlogLess(a, b) }
func (r fairStartRule) passedOverSince(*job) int64      { return r.now }
func (r fairStartRule) takeTurn(w *worker, j *job) *job { return r.applyPriority(w, j) }

// overtakesWideJob reports whether j may start before the job that a worker reserves slots for. If that
// job is interactive, its fair start time is ignored, because it is later than those of the jobs
// that it outranks.
func (fairStartRule) overtakesWideJob(j, wide *job) bool {
	if wide.class.interactive {
		return j.urgent && !wide.urgent
	}
	return backlogLess(j, wide)
}

func (r fairStartRule) nextCandidate(w *worker) *job {
	own := r.preferInteractive(w, r.firstReserved(w))
	if own != nil && (own.urgent || !r.policy.Steal) {
		return own
	}
	j := r.backlogHead(w)
	if own != nil && (j == nil || !j.urgent) {
		return own
	}
	return j
}

type fairStartBacklog struct{ *btree.BTreeG[*job] }

func (b fairStartBacklog) add(j *job)    { b.Load(j) }
func (b fairStartBacklog) remove(j *job) { b.Delete(j) }
func (b fairStartBacklog) first() *job   { return minItem(b.BTreeG) }
func (b fairStartBacklog) reorder()      {}

func (b fairStartBacklog) firstMatching(wanted func(*job) bool) *job {
	return firstMatching(b.BTreeG, wanted)
}
