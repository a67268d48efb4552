package plan

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A worker is blamed if five jobs have failed on it whose work then succeeded on other workers, and
// the same work then fails on it again. A bad commit followed by its fix would explain the first
// five failures, but not the next.
//
// Some work, such as a developer's, often fails on other workers too. So the failures must also be
// too many to be explained by chance. In that calculation, only one failure counts for each success
// of the same work elsewhere.

// maxChance is the threshold for blaming a worker. At the other workers' failure rates, the
// probability of its failures must be below this.
const maxChance = 1e-5

// blame describes a worker on which work fails that succeeds on other workers. Every pool records
// blame; holdback.go acts on it if the pool's policy says so.
type blame struct {
	failures  int
	work      []*workResults // the work whose failures led to the blame
	clients   []string       // the clients whose jobs have failed on the worker
	since     int64
	successes int // successes of those clients' jobs since the last failure
	pause     pause
}

// confirmedFailures returns the failures on a worker whose work has since succeeded elsewhere.
func (r *workerRecord) confirmedFailures() (confirmed []failure) {
	for _, client := range slices.Sorted(maps.Keys(r.failuresByClient)) {
		for _, f := range r.failuresByClient[client].evidence {
			if f.isConfirmed() {
				confirmed = append(confirmed, f)
			}
		}
	}
	return confirmed
}

// provesFault reports whether a worker's latest failure, together with the earlier ones, is enough
// to blame the worker.
func (p *Pool) provesFault(latest failure, worker string) bool {
	confirmed := p.records[worker].confirmedFailures()
	failsAgain := !latest.isConfirmed() && slices.ContainsFunc(confirmed, func(f failure) bool { return f.work == latest.work })
	if !failsAgain || len(confirmed) < FailingAfter || isFailingVariant(latest, confirmed) {
		return false
	}
	chance := p.tallyElsewhere(latest.work, worker).estimateFailureRate()
	counted := map[*workResults]int{}
	for _, f := range confirmed {
		elsewhere := p.tallyElsewhere(f.work, worker)
		counted[f.work]++
		if counted[f.work] <= elsewhere.runs-elsewhere.failures {
			// Count at most one failure per success, since a developer's many failed tries end with
			// one fix.
			chance *= elsewhere.estimateFailureRate()
		}
	}
	return chance < maxChance
}

// isFailingVariant reports whether the latest failure's variant has failed before, and has not
// succeeded since. Only other jobs of its matrix have then succeeded, which proves nothing. If a
// variable differs in each run, no variant fails twice, and the work is judged as a whole.
func isFailingVariant(latest failure, earlier []failure) bool {
	first := slices.IndexFunc(earlier, func(f failure) bool { return f.work == latest.work && f.variant == latest.variant })
	return first >= 0 && latest.work.lastSuccessByVariant[latest.variant] < earlier[first].job
}

// estimateFailureRate returns the failure rate of the tallied runs. It adds one failure and one
// success (Laplace smoothing), so that a few runs do not give an extreme rate.
func (t tally) estimateFailureRate() float64 { return float64(t.failures+1) / float64(t.runs+2) }

// tallyElsewhere adds up the runs of some work on all other workers. It leaves out suspected or
// blamed workers on which the work has always failed, because two broken workers would otherwise
// excuse each other.
func (p *Pool) tallyElsewhere(results *workResults, worker string) (all tally) {
	for name, t := range results.tallies {
		r, ok := p.records[name]
		isBroken := ok && t.failures == t.runs && (r.blame != nil || r.isSuspect(results.client))
		if name != worker && !isBroken {
			all.runs += t.runs
			all.failures += t.failures
		}
	}
	return all
}

func (p *Pool) beginBlame(r *workerRecord, a *fsm.Attempt) {
	confirmed := r.confirmedFailures()
	r.blame = &blame{failures: len(confirmed) + 1, since: a.Ended}
	for _, f := range confirmed {
		r.blame.work = appendNew(r.blame.work, f.work)
		r.blame.clients = appendNew(r.blame.clients, f.work.client)
	}
	r.blame.pause.extend(a)
	p.updateHeldBack()
}

func (p *Pool) extendBlame(b *blame, failed failure, a *fsm.Attempt) {
	b.clients, b.successes = appendNew(b.clients, failed.work.client), 0
	b.pause.extend(a)
	if failed.work.lastSuccess != 0 {
		b.failures++
	}
	if p.overtakesHeldBack(a.Worker) {
		p.updateHeldBack()
	}
}

// reviewBlame counts a success on a blamed worker, and may end the blame. A success of work that
// never failed there proves little: a linter passes even if the compiler is missing. So the blame
// ends only if work that led to it succeeds, or if five jobs in a row succeed for the clients whose
// jobs had failed.
func (p *Pool) reviewBlame(client string, results *workResults, a *fsm.Attempt) {
	b := p.blameOf(a.Worker)
	if b == nil || a.Started < b.since || !slices.Contains(b.clients, client) {
		return
	}
	b.successes++
	if b.successes < FailingAfter && !slices.Contains(b.work, results) {
		return
	}
	p.forgetRecord(a.Worker)
}

func appendNew[T comparable](list []T, item T) []T {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}

// blameOf returns a worker's blame, or nil if the worker is not blamed.
func (p *Pool) blameOf(worker string) *blame {
	if r, ok := p.records[worker]; ok {
		return r.blame
	}
	return nil
}

// ShowBlame describes a worker that is blamed for failures, for the API. It returns nil for any
// other worker.
func (p *Pool) ShowBlame(worker string) *pb.WorkerBlame {
	b := p.blameOf(worker)
	if b == nil {
		return nil
	}
	shown := &pb.WorkerBlame{Failures: uint32(b.failures)}
	if w, ok := p.workers[worker]; ok && w.isHeldBack {
		shown.HeldBack, shown.NextTryMsFromNow = true, max(b.pause.end-p.now, 0)
	}
	return shown
}

// ExplainBlame returns one line that describes a worker that is blamed for failures. It returns nil
// for any other worker.
func (p *Pool) ExplainBlame(worker string) []string {
	b := p.ShowBlame(worker)
	if b == nil {
		return nil
	}
	line := fmt.Sprintf("worker %q has failed %d attempts at work that succeeds elsewhere", worker, b.Failures)
	switch {
	case b.NextTryMsFromNow > 0:
		left := time.Duration(b.NextTryMsFromNow) * time.Millisecond
		line += fmt.Sprintf(", and is held back for another %v", max(left.Round(time.Second), time.Second))
	case b.HeldBack:
		line += ", and gets one job at a time"
	}
	return []string{line}
}
