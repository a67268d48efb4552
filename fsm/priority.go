package fsm

// Priorities order the jobs of one client. A job that overtakes other jobs of its client swaps
// queue positions with the first of them. The client keeps the same set of positions in the queue,
// so it never gets more than its share.

// Rank orders the waiting jobs of one client: the job with the highest rank starts first. A job
// with goesFirst ranks above other jobs of the same priority, and below jobs of the next higher
// priority.
func Rank(priority uint32, goesFirst bool) uint32 {
	if goesFirst {
		return 2*priority + 1
	}
	return 2 * priority
}

// tradePlaces swaps the queue positions of the job j, which is about to start, and another job of
// the same client. next is the modifiable copy of j. It does nothing if the planner's decision is
// outdated.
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
	isInSameQueue := other.Pool == j.Pool && other.Client == j.Client && other.Urgent == j.Urgent
	if other.State != j.State || !isInSameQueue {
		return false
	}
	return Rank(other.Priority, other.GoesFirst) < Rank(j.Priority, j.GoesFirst) && queueLess(other, j)
}
