package failures

import (
	"iter"
	"maps"
	"slices"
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

// Blame describes a worker on which work fails that succeeds on other workers.
type Blame struct {
	failures  int
	work      []*workResults // the work whose failures led to the blame
	clients   []string       // the clients whose jobs have failed on the worker
	since     int64
	successes int // successes of those clients' jobs since the last failure
	pause     pause
}

// Failures returns how many attempts have failed on the worker at work that succeeds elsewhere.
func (b *Blame) Failures() int { return b.failures }

// PauseEnd returns the time from which the worker may take a trial job.
func (b *Blame) PauseEnd() int64 { return b.pause.end }

// Affects reports whether the blame includes failures of a client's jobs.
func (b *Blame) Affects(client string) bool { return slices.Contains(b.clients, client) }

// BlameOf returns a worker's blame, or nil if the worker is not blamed.
func (t *Tracker) BlameOf(worker string) *Blame {
	if r, ok := t.records[worker]; ok {
		return r.blame
	}
	return nil
}

// BlamedWorkers returns the workers that are blamed, in any order.
func (t *Tracker) BlamedWorkers() iter.Seq[string] {
	return func(yield func(string) bool) {
		for worker, r := range t.records {
			if r.blame != nil && !yield(worker) {
				return
			}
		}
	}
}

// newBlame returns the blame for a worker's confirmed failures and its latest failed attempt.
func newBlame(confirmed []failure, latest Attempt) *Blame {
	b := &Blame{failures: len(confirmed) + 1, since: latest.Ended}
	for _, f := range confirmed {
		b.work = appendNew(b.work, f.work)
		b.clients = appendNew(b.clients, f.work.client)
	}
	b.pause.extend(latest)
	return b
}

// countFailure counts a further failure on a blamed worker.
func (b *Blame) countFailure(failed failure, a Attempt) {
	b.clients = appendNew(b.clients, a.Work.Client)
	b.successes = 0
	b.pause.extend(a)
	if failed.work.lastSuccess != 0 {
		b.failures++
	}
}

// countSuccess counts a success on a blamed worker, and reports whether the blame should end. A
// success of work that never failed there proves little: a linter passes even if the compiler is
// missing. So the blame ends only if work that led to it succeeds, or if five jobs in a row succeed
// for the clients whose jobs had failed.
func (b *Blame) countSuccess(results *workResults, a Attempt) (shouldEnd bool) {
	if a.Started < b.since || !b.Affects(a.Work.Client) {
		return false
	}
	b.successes++
	return b.successes >= Threshold || slices.Contains(b.work, results)
}

// confirmedFailures returns the failures on a worker whose work has since succeeded elsewhere.
func (r *workerRecord) confirmedFailures() (confirmed []failure) {
	for _, client := range slices.Sorted(maps.Keys(r.byClient)) {
		for _, f := range r.byClient[client].evidence {
			if f.isConfirmed() {
				confirmed = append(confirmed, f)
			}
		}
	}
	return confirmed
}

// provesFault reports whether a worker's latest failure, together with the earlier ones, is enough
// to blame the worker.
func (t *Tracker) provesFault(latest failure, worker string) bool {
	confirmed := t.records[worker].confirmedFailures()
	failsAgain := !latest.isConfirmed() && slices.ContainsFunc(confirmed, func(f failure) bool { return f.work == latest.work })
	if !failsAgain || len(confirmed) < Threshold || isFailingVariant(latest, confirmed) {
		return false
	}
	chance := t.tallyElsewhere(latest.work, worker).estimateFailureRate()
	counted := map[*workResults]int{}
	for _, f := range confirmed {
		elsewhere := t.tallyElsewhere(f.work, worker)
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

// tallyElsewhere adds up the runs of some work on all other workers. It leaves out a worker on
// which the work has always failed if that worker is blamed or keeps failing, because two broken
// workers would otherwise excuse each other.
func (t *Tracker) tallyElsewhere(results *workResults, worker string) (all tally) {
	for name, there := range results.tallies {
		r, ok := t.records[name]
		hasAlwaysFailed := ok && there.failures == there.runs
		isBroken := hasAlwaysFailed && (r.blame != nil || r.keepsFailing(results.client))
		if name != worker && !isBroken {
			all.runs += there.runs
			all.failures += there.failures
		}
	}
	return all
}

func appendNew[T comparable](list []T, item T) []T {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}
