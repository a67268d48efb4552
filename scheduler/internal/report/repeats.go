package report

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
)

// repeatTallies counts the attempts that were retried, by their cause.
type repeatTallies map[string]*pb.RepeatReport

// addJob counts the retried attempts of one job. Jobs must be added in order of id.
func (t repeatTallies) addJob(j *fsm.Job, attempts []attempt) {
	for _, a := range attempts {
		if a.Attempt == j.Last() {
			continue
		}
		cause := describeRepeat(a.Outcome)
		r := entryOf(t, cause)
		if r.LastJob != uint64(j.ID) && j.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED {
			r.SucceededJobs++
		}
		r.Cause = cause
		r.LastJob = uint64(j.ID)
		r.Attempts++
	}
}

// describeRepeat says why an attempt with this outcome was not the job's last.
func describeRepeat(o *pb.Outcome) string {
	if o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED {
		return "retry exit code"
	}
	return cmp.Or(string(repeat.CauseOf(o)), fsm.OutcomeName(o.GetKind()))
}

func (t repeatTallies) fillReport(r *pb.PoolReport) {
	r.Repeats = slices.SortedFunc(maps.Values(t), func(a, b *pb.RepeatReport) int {
		return cmp.Or(cmp.Compare(b.Attempts, a.Attempts), cmp.Compare(a.Cause, b.Cause))
	})
}
