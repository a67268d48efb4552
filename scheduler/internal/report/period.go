package report

import (
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// interval is a stretch of the cluster's time, in milliseconds.
type interval struct{ from, to int64 }

func (i interval) length() int64 { return i.to - i.from }

// clip returns the intersection of i and other, which is empty if they do not overlap.
func (i interval) clip(other interval) interval {
	from := min(max(other.from, i.from), i.to)
	return interval{from, min(max(other.to, from), i.to)}
}

// choosePeriod returns the part of the requested period in which the pool existed, and from which
// no jobs have been removed. Otherwise the first hours would look quieter than they were. The
// period is never empty.
func choosePeriod(st *fsm.State, req Request) (period interval, shortened bool) {
	from := max(req.Since, req.Pool.Created)
	oldest := oldestKeptEnd(st, req.Pool, req.Now)
	shortened = oldest > from && lacksJobsSubmittedIn(st, interval{req.Pool.Created, oldest})
	if shortened {
		from = oldest
	}
	return interval{min(from, req.Now-1), req.Now}, shortened
}

// oldestKeptEnd returns a time by which all removed jobs of a pool had finished. Pools remove jobs in the
// order in which they finished, apart from those that still hold a concurrency key.
func oldestKeptEnd(st *fsm.State, pool *fsm.Pool, now int64) int64 {
	oldest := now
	found := false
	for j := range st.AllJobs() {
		if j.Pool != pool.Name || j.State != pb.JobState_JOB_STATE_SETTLED {
			continue
		}
		if j.Last() == nil || !j.Last().Held {
			oldest = min(oldest, j.Settled)
			found = true
		}
	}
	if !found {
		return now - pool.Limits().KeepForMs
	}
	return oldest
}

// lacksJobsSubmittedIn reports whether a job that may have been submitted in the interval has been
// removed, which shows as a gap in the job ids. It checks all pools, because the state does not
// remember a removed job's pool.
func lacksJobsSubmittedIn(st *fsm.State, submitted interval) bool {
	var previous fsm.JobID
	for j := range st.AllJobs() {
		if j.ID != previous+1 && j.Submitted >= submitted.from {
			return true
		}
		if j.Submitted > submitted.to {
			return false
		}
		previous = j.ID
	}
	return previous != st.LastJob()
}
