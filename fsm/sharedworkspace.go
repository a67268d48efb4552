package fsm

import "slices"

// A job that shares the workspace of a running job starts on the same worker without waiting for a
// free slot. The running job holds a slot, and its user may be waiting for the new job, for example
// if that is a hook. The new job's slots are counted as usual, so the worker may have more slots in
// use than its capacity.

// MaxJobsBeside is how many jobs of one workspace may run on a worker before the next job has to
// wait for a free slot.
const MaxJobsBeside = 16

// findWorkspaceWorker returns the worker that runs the job with the given id, if the new job j shares
// that job's workspace and may start there at once. Otherwise it returns nil.
func (s *State) findWorkspaceWorker(j *Job, id JobID) *Worker {
	mayShare := j.Interactive && j.Hint != "" && j.Concurrency == ""
	if id == 0 || !mayShare {
		return nil
	}
	isOfSameWorkspace := func(other *Job) bool { return other.Pool == j.Pool && other.Client == j.Client && other.Hint == j.Hint }
	running, ok := s.jobs.get(id)
	keepsRunning := ok && running.Running() && running.Cancel == nil
	if !keepsRunning || !isOfSameWorkspace(running) {
		return nil
	}
	w, ok := s.lookupWorker(j.Pool, running.Worker())
	if !ok || s.checkNotPaused(w) != nil {
		return nil
	}
	if slices.ContainsFunc(j.Labels, func(l Label) bool { return !slices.Contains(w.Labels, l) }) {
		return nil
	}
	count := 0
	for other := range s.WorkerLeases(w.Pool, w.Name) {
		if isOfSameWorkspace(other) {
			count++
		}
	}
	if count >= MaxJobsBeside {
		return nil
	}
	return w
}
