package leader

import (
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/text/plural"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/plan"
)

// explainJob says why a job waits, or where it runs.
func (t *term) explainJob(id fsm.JobID) (*pb.ExplainReply, error) {
	j, ahead, err := t.findJob(id)
	if err != nil {
		return nil, err
	}
	var r plan.Reason
	switch j.State {
	case pb.JobState_JOB_STATE_QUEUED:
		ahead, r = t.explainQueued(j, ahead)
		if last := j.Last(); last != nil {
			r.Details = append(r.Details, "previously, "+last.End())
		}
	case pb.JobState_JOB_STATE_BACKOFF:
		r.Why = t.backoffReason(j)
		r.Details = t.explainBlame(j)
		if j.AwaitsArtifacts() {
			r.Details = append(r.Details, explainArtifactWait(j))
		}
	case pb.JobState_JOB_STATE_RUNNING:
		r.Why, r.Details = t.explainRunning(j)
		r.Details = append(r.Details, t.explainBlame(j)...)
	default:
		r.Why = "the job has finished: " + fsm.OutcomeName(j.Outcome.GetKind())
		if last := j.Last(); last != nil && plan.MayBeWorkersFault(j, last.No, j.Outcome) {
			r.Details = t.explainBlame(j)
		}
	}
	return &pb.ExplainReply{Ahead: uint64(ahead), Why: r.Why, Details: r.Details, Cause: r.Cause}, nil
}

func (t *term) findJob(id fsm.JobID) (j *fsm.Job, ahead int, err error) {
	t.store.View(func(s *fsm.State) {
		if j, err = s.Job(id); err == nil {
			ahead = s.Ahead(j)
		}
	})
	return j, ahead, err
}

// waitReason returns the first line of explainJob for a waiting job. Concurrent callers share one scan
// of the pool's workers, made no earlier than since.
func (t *term) waitReason(id fsm.JobID, since time.Time) (ahead int, why string, err error) {
	j, ahead, err := t.findJob(id)
	if err != nil {
		return 0, "", err
	}
	if j.State == pb.JobState_JOB_STATE_BACKOFF {
		return ahead, t.backoffReason(j), nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	p, held := t.poolBlockReason(j)
	if held != "" {
		return p.countAhead(j.ID, ahead), held, nil
	}
	if p.capacityCheckedAt.Before(since) {
		p.capacityCheckedAt = time.Now()
		p.plan.Explainer().InvalidateCapacity()
	}
	return p.countAhead(j.ID, ahead), p.plan.Explainer().Why(j.ID, ahead), nil
}

func (t *term) backoffReason(j *fsm.Job) (why string) {
	t.store.View(func(s *fsm.State) { why = plan.WhyBackoff(s, j, t.store.Now()) })
	return why
}

// poolBlockReason returns a queued job's pool. If the pool starts no jobs, or the job is waiting
// for files, it also returns that reason. The lock is held.
func (t *term) poolBlockReason(j *fsm.Job) (p *pool, why string) {
	p, ok := t.pools[j.Pool]
	switch {
	case !ok:
		return nil, "the leader has not planned its pool yet"
	case p.pause != nil:
		return p, "its pool " + p.pause.Words()
	}
	return p, t.explainWithholding(j, t.config.AwaitedFiles())
}

// countAhead returns how many jobs are ahead of a job under the pool's share rule. inState is the
// job's position in the replicated state's queue. p may be nil.
func (p *pool) countAhead(id fsm.JobID, inState int) int {
	if p == nil {
		return inState
	}
	return p.plan.Explainer().CountAhead(id, inState)
}

func (t *term) explainQueued(j *fsm.Job, inState int) (ahead int, r plan.Reason) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, held := t.poolBlockReason(j)
	ahead = p.countAhead(j.ID, inState)
	if p != nil {
		r = p.plan.Explainer().Explain(j.ID, ahead)
	}
	if held != "" {
		return ahead, plan.Reason{Why: held, Cause: r.Cause}
	}
	r.Details = slices.Concat(r.Details, t.describeKeyHolders(j), t.explainMissingCache(j))
	return ahead, r
}

// explainMissingCache returns a line of explanation if no worker has a cache for the job's hint.
func (t *term) explainMissingCache(j *fsm.Job) (lines []string) {
	t.store.View(func(s *fsm.State) {
		if j.Hint != "" && len(plan.WorkersOf(s, j.Pool, j.Hint, 1)) == 0 {
			lines = append(lines, fmt.Sprintf("no worker has a cache for its hint %q", j.Hint))
		}
	})
	return lines
}

// explainRunning says where a job runs. The details say what memory it has reserved, whether it was cancelled,
// and when its lease expires if its worker is silent or does not report it.
func (t *term) explainRunning(j *fsm.Job) (why string, details []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	why = fmt.Sprintf("attempt %d runs on worker %s", j.Last().No, j.Worker())
	if r := j.Last().Reservation; r != nil {
		holds := fmt.Sprintf("it holds %s there, for %s of memory", plural.Count(int(r.Slots), "slot", "slots"), bytesize.Rounded(r.Memory))
		if !plan.IsMemoryReserved(j, j.Last()) {
			holds += "; it asks for more, but no worker was large enough"
		}
		details = append(details, holds)
	}
	if j.Cancel != nil {
		asked := "its worker was told to stop it"
		if j.Cancel.Reason != "" {
			asked += ": " + j.Cancel.Reason
		}
		details = append(details, asked)
	}
	p, ok := t.pools[j.Pool]
	if !ok {
		return why, details
	}
	m, ok := p.heartbeats.workers[j.Worker()]
	if !ok {
		return why, details
	}
	if m.session != nil && !m.session.silent.Load() {
		if slices.Contains(m.session.status.GetMovable(), uint64(j.Lease)) {
			details = append(details, plan.ExplainServerWait(j))
		}
		return why, append(details, p.heartbeats.explainUnreported(m, j.Lease, t.elapsed())...)
	}
	if now := t.elapsed(); t.getsExtension(m, j.Lease) {
		left := max(p.extensionEnd(m)-now, 0).Round(100 * time.Millisecond)
		return why, append(details, fmt.Sprintf("the worker %s; the job runs at most once, so its lease holds for another %v",
			m.describeSilence(now), left))
	}
	return why, append(details, p.heartbeats.explainDeadline(m, t.elapsed()))
}
