package fsm

// Priorities order the jobs of one client. If a job starts before others of its client, it
// takes the first of their places, and the job there gets its place. So a client never gets
// more than its share.

// tradePlaces gives next, a copy of j that is about to start, the place of another job of its client.
// It does nothing if the planner's decision is outdated.
func (s *State) tradePlaces(j, next *Job, with JobID) {
	other, ok := s.jobs.get(with)
	if !ok || !canTradePlaces(j, other) {
		return
	}
	moved := cloneJob(other)
	moved.FairStart, next.FairStart = j.FairStart, other.FairStart
	s.unlinkJob(other)
	s.jobs.set(moved.ID, moved)
	s.linkJob(moved)
	s.emitJob(JobMoved, moved)
}

func canTradePlaces(j, other *Job) bool {
	return other.State == j.State && other.Pool == j.Pool && other.Client == j.Client && other.Urgent == j.Urgent &&
		other.Priority < j.Priority && queueLess(other, j)
}
