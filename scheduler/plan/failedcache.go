package plan

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A worker's cache stops attracting jobs once two consecutive jobs with its hint have failed on
// that worker. Jobs with that hint then go to the worker only if no other worker is idle, until one
// of them succeeds there. A rerun treats the worker on which the original job failed in the same
// way.

// maxFailedHints limits the number of cache hints for which failures are remembered. Many hints are
// never used again.
const maxFailedHints = 10_000

// cacheFailures lists, for one cache hint, the workers on which the latest job with that hint
// failed, either once or repeatedly. The newest failure is last.
type cacheFailures struct {
	once       []string
	repeatedly []string
}

// avoidsFailures reports whether jobs avoid the workers and caches on which earlier jobs failed. It
// is false for pools that are meant to decide as OCluster does.
func (p Policy) avoidsFailures() bool { return p.ByLoad || p.HoldBack }

func (p *Pool) addCacheFailure(hint, name string) {
	if hint == "" || !p.policy.avoidsFailures() {
		return
	}
	f, ok := p.cacheFailures[hint]
	if !ok {
		if len(p.cacheFailures) == maxFailedHints {
			clear(p.cacheFailures) // a hint that is still in use is recorded again after two more failures
		}
		f = &cacheFailures{}
		p.cacheFailures[hint] = f
	}
	switch {
	case slices.Contains(f.repeatedly, name):
	case slices.Contains(f.once, name):
		f.once, f.repeatedly = withoutName(f.once, name), appendRecent(f.repeatedly, name)
		if w, ok := p.workers[name]; ok {
			p.replanJobsOf(w, func(j *job) bool { return j.hint == hint })
		}
	default:
		f.once = appendRecent(f.once, name)
	}
}

func (p *Pool) clearCacheFailures(hint, name string) {
	f, ok := p.cacheFailures[hint]
	if !ok {
		return
	}
	f.once, f.repeatedly = withoutName(f.once, name), withoutName(f.repeatedly, name)
	if len(f.once)+len(f.repeatedly) == 0 {
		delete(p.cacheFailures, hint)
	}
}

func withoutName(names []string, name string) []string {
	return slices.DeleteFunc(names, func(other string) bool { return other == name })
}

// appendRecent adds a name, and keeps only the newest maxRecentWorkers.
func appendRecent(names []string, name string) []string {
	return append(names[max(len(names)+1-maxRecentWorkers, 0):], name)
}

// lastResorts returns the workers that get a job only if no other worker is idle, and that the job
// never waits for. These are the workers in lost, which were lost while they ran the job, and the
// workers on which jobs with this hint keep failing.
func (p *Pool) lastResorts(hint string, lost []string) []string {
	if f, ok := p.cacheFailures[hint]; ok {
		return slices.Concat(lost, f.repeatedly)
	}
	return lost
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
	if err != nil || j.Pool != pool || j.Client != client || isInteractiveOrWorkspace(j) {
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
