package plan

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A cache that is failing (see failures.Caches) stops attracting jobs. Jobs with its hint then go to
// its worker only if no other worker is idle. A rerun treats the worker on which the original job
// failed in the same way.

// avoidsFailures reports whether jobs avoid the workers and caches on which earlier jobs failed. It
// is false for pools that are meant to decide as OCluster does.
func (p Policy) avoidsFailures() bool { return p.ByLoad || p.HoldBack }

// recordCacheFailure counts a failure with a hint. If the worker's cache is now failing, no job waits
// for that cache any longer.
func (p *Pool) recordCacheFailure(hint, name string) {
	if hint == "" || !p.policy.avoidsFailures() {
		return
	}
	isNewlyFailing := p.failedCaches.RecordFailure(hint, name)
	if w, ok := p.workers[name]; ok && isNewlyFailing {
		p.replanJobsOf(w, func(j *job) bool { return j.hint == hint })
	}
}

// lastResorts returns the workers that get a job only if no other worker is idle, and that the job
// never waits for. These are the workers in lost, which were lost while they ran the job, and the
// workers on which jobs with this hint keep failing.
func (p *Pool) lastResorts(hint string, lost []string) []string {
	failing := p.failedCaches.FailingWorkers(hint)
	if len(failing) == 0 {
		return lost
	}
	return slices.Concat(lost, failing)
}

// lostOrFailed returns j.Lost. If j is a rerun, it adds the worker on which the original job
// failed.
func (p *Pool) lostOrFailed(j Job) []string {
	if j.FailedOn == "" || !p.policy.avoidsFailures() {
		return j.Lost
	}
	return append(slices.Clip(j.Lost), j.FailedOn)
}

// FailedWorker returns the worker on which a client's job in a pool has failed, for a rerun of it. It
// returns "" if there is no such job, or if it did not fail.
func FailedWorker(s *fsm.State, pool, client string, id fsm.JobID) string {
	if id == 0 {
		return ""
	}
	j, err := s.Job(id)
	isOwnJob := err == nil && j.Pool == pool && j.Client == client
	if !isOwnJob || isInteractiveOrWorkspace(j) {
		return ""
	}
	switch j.Outcome.GetKind() {
	case pb.OutcomeKind_OUTCOME_UNSPECIFIED, pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_CANCELLED:
		return ""
	}
	return j.Worker()
}

// failedWorkerOf returns Job.FailedOn for a job of the state.
func failedWorkerOf(s *fsm.State, j *fsm.Job) string {
	return FailedWorker(s, j.Pool, j.Client, fsm.JobID(j.About.GetRerunOf()))
}
