package failures

import (
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/scheduler/internal/work"
)

const (
	// maxTallies limits the total number of tallies, one for each pair of work and worker. A variant
	// counts as a tally too. Much work is never submitted again.
	maxTallies = 100_000
	// maxTalliedRuns is the number of runs at which a tally is halved, so that old results fade.
	maxTalliedRuns = 64
)

// workTable holds the results of each piece of work that has failed.
type workTable struct {
	results    map[work.Key]*workResults
	tallyCount int // number of tallies in all of results
}

// workResults records the results of one piece of work since its first failure.
type workResults struct {
	client      string
	lastSuccess fsm.JobID
	tallies     map[string]tally // by worker

	lastSuccessByVariant map[fsm.Digest]fsm.JobID // for each variant that has failed; 0: none
}

type tally struct{ runs, failures int }

// failure is a failed attempt.
type failure struct {
	job     fsm.JobID
	work    *workResults
	variant fsm.Digest // of the command, variables, image and services
}

// isConfirmed reports whether the failure counts against the worker: the same job, or a later job
// with the same work, has since succeeded.
func (f failure) isConfirmed() bool { return f.job <= f.work.lastSuccess }

// addFailure counts a failed attempt. It creates the results of its work and variant if necessary.
func (t *workTable) addFailure(a Attempt) failure {
	if t.tallyCount >= maxTallies { // work that is still in use is recorded again at its next failure
		clear(t.results)
		t.tallyCount = 0
	}
	results, ok := t.results[a.Work]
	if !ok {
		results = &workResults{client: a.Work.Client, tallies: map[string]tally{}, lastSuccessByVariant: map[fsm.Digest]fsm.JobID{}}
		t.results[a.Work] = results
	}
	variant := work.IdentifyVariant(a.Spec)
	if _, ok := results.lastSuccessByVariant[variant]; !ok {
		results.lastSuccessByVariant[variant] = 0
		t.tallyCount++
	}
	t.tallyRun(results, a.Worker, 1)
	return failure{a.Job, results, variant}
}

// addSuccess counts a successful attempt at work that has failed before.
func (t *workTable) addSuccess(results *workResults, a Attempt) {
	results.lastSuccess = max(results.lastSuccess, a.Job)
	variant := work.IdentifyVariant(a.Spec)
	if last, ok := results.lastSuccessByVariant[variant]; ok {
		results.lastSuccessByVariant[variant] = max(last, a.Job)
	}
	t.tallyRun(results, a.Worker, 0)
}

// tallyRun counts one run on a worker. failures is 0 or 1.
func (t *workTable) tallyRun(results *workResults, worker string, failures int) {
	old, ok := results.tallies[worker]
	if !ok {
		t.tallyCount++
	}
	if old.runs == maxTalliedRuns {
		old = tally{old.runs / 2, old.failures / 2}
	}
	results.tallies[worker] = tally{old.runs + 1, old.failures + failures}
}

// clearTallies forgets the runs on a worker.
func (t *workTable) clearTallies(worker string) {
	for _, results := range t.results {
		if _, ok := results.tallies[worker]; ok {
			results.tallies[worker] = tally{}
		}
	}
}
