package model

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

func waitDeadline(j *fsm.Job) int64 {
	since := j.Submitted
	if len(j.Attempts) > 0 {
		since = j.Last().Ended
	}
	return since + j.WaitLimit
}

func (m *Model) withWaitLimit() []*fsm.Job {
	jobs := m.jobsWhere(func(j *fsm.Job) bool { return j.WaitLimit > 0 && j.Waiting() && !isAwaiting(j) })
	slices.SortStableFunc(jobs, func(a, b *fsm.Job) int { return cmp.Compare(waitDeadline(a), waitDeadline(b)) })
	return jobs
}

func (m *Model) expireWaitLimits() {
	for _, j := range m.withWaitLimit() {
		if waitDeadline(j) > m.now {
			return
		}
		message := fmt.Sprintf("no worker took it within %v, its limit on waiting", time.Duration(j.WaitLimit)*time.Millisecond)
		if a := j.Last(); a != nil {
			message += fmt.Sprintf("; attempt %d on worker %s ended as %s", a.No, a.Worker, fsm.OutcomeName(a.Outcome.GetKind()))
		}
		m.refundCharge(j)
		m.finishJob(j, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_TIMED_OUT, Message: message})
	}
}

// refundCharge takes a cancelled job's charge off its client's share. Since RefundLevel, it refunds
// only the part of the charge that lies in the future. If later jobs were charged after this job,
// the charges of all the client's jobs end that much earlier. Once the client's last waiting job is
// cancelled, only its started jobs count.
func (m *Model) refundCharge(j *fsm.Job) {
	if len(j.Attempts) > 0 || m.poolLimits(j.Pool).Learn != pb.Switch_SWITCH_ON {
		return
	}
	share := [2]string{j.Pool, j.Client}
	if m.level < fsm.RefundLevel {
		m.next[share] = max(m.next[share]-j.Charge, 0)
		return
	}
	back := max(min(j.Charge, m.ends[j.ID]-m.now), 0)
	if m.ends[j.ID] < m.next[share] {
		for _, o := range m.jobsWhere(func(o *fsm.Job) bool { return o.Pool == j.Pool && o.Client == j.Client }) {
			if _, charged := m.ends[o.ID]; charged {
				m.ends[o.ID] -= back
			}
		}
	}
	m.next[share] -= back
	if m.countJobs(j.Pool, j.Client, queued, backoff) == 1 {
		m.next[share] = min(m.next[share], max(m.used[share], m.now))
	}
}

// correctCharge replaces a job's estimated charge with the real duration of its first attempt. If
// the client has no waiting jobs, its next fair start time is then capped at what it has really
// used.
func (m *Model) correctCharge(j *fsm.Job, a *fsm.Attempt) {
	_, charged := m.ends[j.ID]
	isCorrectable := charged && len(j.Attempts) <= 1 && m.clients[j.Client]
	if m.level < fsm.CorrectChargeLevel || !isCorrectable || !m.measuresCacheWorth(j.Pool) {
		return
	}
	share := [2]string{j.Pool, j.Client}
	took := float64(min(a.Ended-a.Started, fsm.MaxDuration))
	m.used[share] = max(m.used[share]-j.Charge+int64(took/m.allowanceIn(j.Client, j.Pool).Rate), 0)
	if m.countJobs(j.Pool, j.Client, queued, backoff) == 0 {
		m.next[share] = min(m.next[share], max(m.used[share], m.now))
	}
}
