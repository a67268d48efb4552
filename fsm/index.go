package fsm

import (
	"github.com/weirbuild/weir/proto/pb"
)

// store replaces a job's record, and updates all indexes and counts. old is nil for a new job.
func (s *State) store(old, j *Job) {
	if old == nil {
		s.jobs.set(j.ID, j)
		s.enterClientJob(j.Client, j.ID)
		s.link(j)
		s.tally(j, none, j.State)
		return
	}
	s.jobs.set(j.ID, j)
	if old.State != j.State {
		s.unlink(old)
		s.link(j)
		s.tally(j, old.State, j.State)
	} else if j.Waiting() {
		s.link(j) // the new record has the same place
	}
}

// remove removes a job.
func (s *State) remove(j *Job) {
	s.unlink(j)
	s.tally(j, j.State, none)
	for i := range j.Attempts {
		s.leases.del(j.Attempts[i].Lease)
	}
	s.dropClientJob(j.Client, j.ID)
	s.jobs.del(j.ID)
}

// link adds a job to the indexes for its state.
func (s *State) link(j *Job) {
	if j.WaitsUntil() != 0 {
		s.waitLimits.set(j)
	}
	switch j.State {
	case pb.JobState_JOB_STATE_QUEUED:
		s.backlog.load(j)
	case pb.JobState_JOB_STATE_BACKOFF:
		s.backoff.set(j)
	case pb.JobState_JOB_STATE_RUNNING:
		s.running.set(runningOf(j))
	case pb.JobState_JOB_STATE_SETTLED:
		s.settled.load(settledJob{j.Pool, j.Settled, j.ID})
	}
}

func (s *State) unlink(j *Job) {
	if j.WaitsUntil() != 0 {
		s.waitLimits.del(j)
	}
	switch j.State {
	case pb.JobState_JOB_STATE_QUEUED:
		s.backlog.del(j)
	case pb.JobState_JOB_STATE_BACKOFF:
		s.backoff.del(j)
	case pb.JobState_JOB_STATE_RUNNING:
		s.running.del(runningOf(j))
	case pb.JobState_JOB_STATE_SETTLED:
		s.settled.del(settledJob{j.Pool, j.Settled, j.ID})
	}
}

func runningOf(j *Job) runningJob { return runningJob{j.Pool, j.Worker(), j.Lease, j.ID} }

// none is the state of a missing job.
const none = pb.JobState_JOB_STATE_UNSPECIFIED

// tally updates the counts of the job's pool, share and hint when its state changes.
func (s *State) tally(j *Job, from, to pb.JobState) {
	p := s.changePool(j.Pool)
	p.count(from, -1)
	p.count(to, +1)
	if from == pb.JobState_JOB_STATE_SETTLED {
		return
	}
	h := s.changeShare(j.Pool, j.Client)
	h.count(from, -1)
	h.count(to, +1)
	s.dropIfGone(h)
	s.changeConcurrency(j, func(m *ConcurrencyLimit) {
		m.count(from, -1)
		m.count(to, +1)
	})
	if delta := waits(to) - waits(from); delta != 0 {
		s.countPending(j.Pool, j.Hint, delta)
	}
}

func (p *Pool) count(state pb.JobState, delta int) {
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

func (h *Share) count(state pb.JobState, delta int) {
	h.Waiting += delta * waits(state)
	if state == pb.JobState_JOB_STATE_RUNNING {
		h.Running += delta
	}
}

func waits(state pb.JobState) int {
	if state == pb.JobState_JOB_STATE_QUEUED || state == pb.JobState_JOB_STATE_BACKOFF {
		return 1
	}
	return 0
}
