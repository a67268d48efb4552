package fsm

import (
	"github.com/weirbuild/weir/proto/pb"
)

// storeJob replaces a job's record, and updates all indexes and counts. old is nil for a new job.
func (s *State) storeJob(old, j *Job) {
	if old == nil {
		s.jobs.set(j.ID, j)
		s.addClientJob(j.Client, j.ID)
		s.linkJob(j)
		s.countTransition(j, noState, j.State)
		return
	}
	s.jobs.set(j.ID, j)
	if old.State != j.State || old.AwaitsResult() != j.AwaitsResult() {
		s.unlinkJob(old)
		s.linkJob(j)
		s.countTransition(j, old.State, j.State)
	} else if j.Waiting() {
		s.linkJob(j) // replaces the old record in the same position
	}
}

// removeJob removes a job from all tables, indexes and counts.
func (s *State) removeJob(j *Job) {
	s.unlinkJob(j)
	s.countTransition(j, j.State, noState)
	for i := range j.Attempts {
		s.leases.del(j.Attempts[i].Lease)
	}
	s.dropClientJob(j.Client, j.ID)
	s.jobs.del(j.ID)
}

// linkJob adds a job to the indexes for its state.
func (s *State) linkJob(j *Job) {
	if j.WaitsUntil() != 0 {
		s.waitLimits.set(j)
	}
	switch j.State {
	case pb.JobState_JOB_STATE_QUEUED:
		s.backlog.load(j)
	case pb.JobState_JOB_STATE_BACKOFF:
		s.backoffTableOf(j).set(j)
	case pb.JobState_JOB_STATE_RUNNING:
		s.running.set(runningOf(j))
	case pb.JobState_JOB_STATE_SETTLED:
		s.finished.load(finishedJob{j.Pool, j.Settled, j.ID})
	}
}

func (s *State) unlinkJob(j *Job) {
	if j.WaitsUntil() != 0 {
		s.waitLimits.del(j)
	}
	switch j.State {
	case pb.JobState_JOB_STATE_QUEUED:
		s.backlog.del(j)
	case pb.JobState_JOB_STATE_BACKOFF:
		s.backoffTableOf(j).del(j)
	case pb.JobState_JOB_STATE_RUNNING:
		s.running.del(runningOf(j))
	case pb.JobState_JOB_STATE_SETTLED:
		s.finished.del(finishedJob{j.Pool, j.Settled, j.ID})
	}
}

func (s *State) backoffTableOf(j *Job) table[*Job] {
	if j.AwaitsResult() {
		return s.awaiting
	}
	return s.backoff
}

func runningOf(j *Job) runningJob { return runningJob{j.Pool, j.Worker(), j.Lease, j.ID} }

// noState stands for the state of a job that does not exist, before it is added or after it is
// removed.
const noState = pb.JobState_JOB_STATE_UNSPECIFIED

// countTransition updates the counts of the job's pool, share and hint when its state changes.
func (s *State) countTransition(j *Job, from, to pb.JobState) {
	p := s.changePool(j.Pool)
	p.adjustCounts(from, -1)
	p.adjustCounts(to, +1)
	if from == pb.JobState_JOB_STATE_SETTLED {
		return
	}
	h := s.changeShare(j.Pool, j.Client)
	h.adjustCounts(from, -1)
	h.adjustCounts(to, +1)
	s.dropShareIfOrphaned(h)
	s.changeConcurrency(j, func(m *ConcurrencyLimit) {
		m.adjustCounts(from, -1)
		m.adjustCounts(to, +1)
	})
	if delta := waitingCount(to) - waitingCount(from); delta != 0 {
		s.hints.countPending(j.Pool, j.Hint, delta)
	}
}

func (p *Pool) adjustCounts(state pb.JobState, delta int) {
	switch state {
	case pb.JobState_JOB_STATE_QUEUED:
		p.Queued += delta
	case pb.JobState_JOB_STATE_BACKOFF:
		p.Backoff += delta
	case pb.JobState_JOB_STATE_RUNNING:
		p.Running += delta
	case pb.JobState_JOB_STATE_SETTLED:
		p.Settled += delta
	}
}

func (s *Share) adjustCounts(state pb.JobState, delta int) {
	s.Waiting += delta * waitingCount(state)
	if state == pb.JobState_JOB_STATE_RUNNING {
		s.Running += delta
	}
}

func waitingCount(state pb.JobState) int {
	if state == pb.JobState_JOB_STATE_QUEUED || state == pb.JobState_JOB_STATE_BACKOFF {
		return 1
	}
	return 0
}
