package report

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/work"
)

type workerTally struct {
	jobs, slotTime int64
	failedRuns     int64
	workerErrors   int64
	attempts       int64
	failures       failureComparison
	times          timeComparison
	samples        []sample
}

// workerTallies collects what each worker ran, and the attempts by which to compare them.
type workerTallies struct {
	byName map[string]*workerTally
	groups []*attemptGroup // in a fixed order, so that sums are the same each time
	byWork map[work.Key]*attemptGroup
}

// attemptGroup holds the attempts that have the same work.Key, except those with an undecided
// verdict.
type attemptGroup struct {
	samples     []sample
	succeededOn []*workerTally // the first two workers on which the work succeeded
}

func (g *attemptGroup) add(s sample) {
	g.samples = append(g.samples, s)
	if s.verdict == succeeded && len(g.succeededOn) < 2 && !slices.Contains(g.succeededOn, s.worker) {
		g.succeededOn = append(g.succeededOn, s.worker)
	}
}

// hasSucceededElsewhere reports whether the work has succeeded on a worker other than w.
func (g *attemptGroup) hasSucceededElsewhere(w *workerTally) bool {
	return slices.ContainsFunc(g.succeededOn, func(other *workerTally) bool { return other != w })
}

type sample struct {
	worker   *workerTally
	group    *attemptGroup
	lease    fsm.LeaseID
	duration int64
	verdict  verdict
	cache    cacheUse
}

func (s sample) isFailure() bool { return s.verdict == failed || s.verdict == workerError }

// cacheUse groups runs whose durations are comparable: those with the same cache hint and the same
// cache warmth. A hint keeps its jobs on a few workers, and those jobs may take longer than other
// jobs with the same name. A new worker has cold caches, but is not slow.
type cacheUse struct {
	hint   string
	isWarm bool
}

func newWorkerTallies() *workerTallies {
	return &workerTallies{byName: map[string]*workerTally{}, byWork: map[work.Key]*attemptGroup{}}
}

// addAttempts counts the attempts of one job.
func (t *workerTallies) addAttempts(key work.Key, hint string, attempts []attempt) {
	for i, a := range attempts {
		w := entryOf(t.byName, a.Worker)
		w.slotTime += a.slotTime()
		if !slices.ContainsFunc(attempts[:i], func(earlier attempt) bool { return earlier.Worker == a.Worker }) {
			w.jobs++
		}
		if a.verdict == undecided {
			continue
		}
		w.countVerdict(a.verdict)
		if a.followsLackOfAccess { // the worker's counts show it, but workers are not compared by it
			continue
		}
		group := entryOf(t.byWork, key)
		if len(group.samples) == 0 {
			t.groups = append(t.groups, group)
		}
		s := sample{w, group, a.Lease, a.duration(), a.verdict, cacheUse{hint, a.Cached}}
		group.add(s)
		w.samples = append(w.samples, s)
	}
}

func (w *workerTally) countVerdict(v verdict) {
	w.attempts++
	if v == failed {
		w.failedRuns++
	}
	if v == workerError {
		w.workerErrors++
	}
}

func (w *workerTally) summarize(name string) *pb.WorkerReport {
	return &pb.WorkerReport{
		Worker: name, Jobs: w.jobs, SlotTimeMs: w.slotTime, Attempts: w.attempts, FailedRuns: w.failedRuns, WorkerErrors: w.workerErrors,
		ComparedAttempts: w.failures.attempts, ComparedFailures: w.failures.observed, ExpectedFailures: w.failures.expected,
		TimedRuns: int64(len(w.times.ratios)), TimeRatio: median(w.times.ratios),
		FailsMore: w.failures.standsOut(), Slower: w.times.standsOut(),
	}
}

func (t *workerTallies) fillReport(r *pb.PoolReport) {
	for _, group := range t.groups {
		if len(group.samples) > 1 {
			compareFailures(group.samples)
			for _, runs := range groupSuccesses(group.samples) {
				compareTimes(runs)
			}
		}
	}
	var list []*pb.WorkerReport
	for _, name := range slices.Sorted(maps.Keys(t.byName)) {
		list = append(list, t.byName[name].summarize(name))
	}
	slices.SortStableFunc(list, func(a, b *pb.WorkerReport) int { return cmp.Compare(rankWorker(a), rankWorker(b)) })
	r.Workers = firstOf(list, maxWorkers)
	r.WorkerCount = int64(len(list))
}

// groupSuccesses returns the successful runs, grouped by cacheUse, in a fixed order.
func groupSuccesses(samples []sample) (groups [][]sample) {
	indexes := map[cacheUse]int{}
	for _, s := range samples {
		if s.verdict != succeeded {
			continue
		}
		i, ok := indexes[s.cache]
		if !ok {
			i = len(groups)
			indexes[s.cache] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], s)
	}
	return groups
}

// rankWorker returns a lower number for a worker that needs more attention.
func rankWorker(w *pb.WorkerReport) int {
	switch {
	case w.FailsMore:
		return 0
	case w.Slower:
		return 1
	}
	return 2
}
