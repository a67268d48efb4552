package plan

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// This file describes a pool to operators. The leader and the simulation both use it.

// ShowQueue lists up to maxCount waiting jobs: the backlog, then jobs in back-off with the reason.
// AnnotateQueue adds the reasons for the backlog.
func (e *Explainer) ShowQueue(s *fsm.State, pool string, now int64, maxCount int) (queue []*pb.JobView) {
	for _, j := range e.listBacklog(s, pool, maxCount) {
		queue = append(queue, e.jobView(j))
	}
	for j := range s.InBackoff(pool) {
		if len(queue) == maxCount {
			return queue
		}
		v := e.jobView(j)
		v.NotBeforeMs = max(j.NotBefore, now)
		v.Why = WhyBackoff(s, j, now)
		queue = append(queue, v)
	}
	return queue
}

// listBacklog returns up to maxCount queued jobs, in the order in which they should start.
func (e *Explainer) listBacklog(s *fsm.State, pool string, maxCount int) (jobs []*fsm.Job) {
	if e.pool.policy.ByLoad {
		for _, id := range e.expectedOrder(maxCount) {
			if j, err := s.Job(id); err == nil && j.State == pb.JobState_JOB_STATE_QUEUED {
				jobs = append(jobs, j)
			}
		}
	}
	for j := range s.Queue(pool) { // under the load rule, this adds jobs that the planner has not seen yet
		if len(jobs) == maxCount {
			break
		}
		if !slices.Contains(jobs, j) {
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// WhyBackoff says until when a job is in back-off, and what happened to its last attempt.
func WhyBackoff(s *fsm.State, j *fsm.Job, now int64) string {
	if j.AwaitsArtifacts() {
		return fmt.Sprintf("its command has exited, and worker %s is still storing its artifacts; %s", j.Worker(), j.Last().End())
	}
	if j.AwaitsResult() {
		return "it runs at most once, and its worker may still report a result; " + j.Last().End()
	}
	attempts := uint32(0)
	if p, ok := s.Pool(j.Pool); ok {
		attempts = p.Limits().Attempts
	}
	wait := time.Duration(max(j.NotBefore-now, 0)) * time.Millisecond
	return fmt.Sprintf("attempt %d of %d may start in %v; %s", j.Failures+1, attempts, wait.Round(100*time.Millisecond), j.Last().End())
}

// AnnotateQueue adds to each listed job of the backlog why it waits, and the worker that it is
// reserved for.
func (e *Explainer) AnnotateQueue(queue []*pb.JobView) {
	e.InvalidateCapacity()
	for ahead, q := range queue {
		if q.NotBeforeMs != 0 {
			return // jobs in back-off are not planned
		}
		id := fsm.JobID(q.Job)
		q.Why = e.Why(id, ahead)
		if j, ok := e.pool.jobs[id]; ok && j.worker != nil {
			q.Worker = j.worker.name
		}
	}
}

// ShowWorker lists what a worker runs, and what waits for it, up to maxCount jobs of each.
func (e *Explainer) ShowWorker(s *fsm.State, w *pb.Worker, maxCount int) *pb.WorkerView {
	v := &pb.WorkerView{Worker: w}
	for j := range s.WorkerLeases(w.Pool, w.Name) {
		if len(v.Running) == maxCount {
			break
		}
		v.Running = append(v.Running, e.jobView(j))
	}
	for j := range s.AwaitingArtifactsFrom(w.Pool, w.Name) {
		if len(v.AwaitingArtifacts) == maxCount {
			break
		}
		v.AwaitingArtifacts = append(v.AwaitingArtifacts, e.jobView(j))
	}
	known, ok := e.pool.workers[w.Name]
	if !ok {
		return v
	}
	v.WorkloadMs = known.workload
	v.ReservedJobs = uint32(known.reserved.Len())
	known.reserved.Scan(func(r *job) bool {
		if j, err := s.Job(r.id); err == nil {
			v.Reserved = append(v.Reserved, e.jobView(j))
		}
		return len(v.Reserved) < maxCount
	})
	return v
}

func (e *Explainer) jobView(j *fsm.Job) *pb.JobView {
	v := &pb.JobView{
		Job: uint64(j.ID), Client: j.Client, CacheHint: j.Hint, Urgent: j.Urgent, Slots: j.Slots,
		SubmittedMs: j.Submitted, FairStartMs: j.FairStart, CostMs: j.Charge, AtMostOnce: j.AtMostOnce,
	}
	if e.pool.policy.ByLoad { // the fair start time says nothing about the job's turn then
		v.FairStartMs = j.Submitted
	}
	if known, ok := e.pool.jobs[j.ID]; ok {
		v.Slots = uint32(e.pool.typicalSlots(known.class))
	}
	if j.Running() {
		v.Slots = j.SlotsOf(j.Last())
		v.Worker = j.Worker()
		v.StartedMs = j.Last().Started
	}
	return v
}
