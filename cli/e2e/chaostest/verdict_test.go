package chaostest

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// What must never happen.
const (
	lost          = "jobs lost"
	madeTwice     = "jobs made twice"
	settledTwice  = "jobs settled twice"
	heldTwice     = "leases held twice"
	overlapped    = "concurrency keys overlapped"
	restarted     = "builds restarted although their worker lived"
	logIncomplete = "logs incomplete"
	logOpen       = "logs that never end"
	logGivenUp    = "logs given up during an outage"
	notLinear     = "histories not linearizable"
	wrongTime     = "jobs with the time of a wrong clock"
)

// verdict compares what the clients were told, what the builds noted, and what the cluster has in the end.
type verdict struct {
	w           *world
	load        *load
	faults      int
	healed      int
	outage      time.Duration
	outageAfter string
	counts      map[string]int
}

func (v *verdict) broken(promise, format string, args ...any) {
	v.counts[promise]++
	v.w.t.Errorf("%s: %s", promise, fmt.Sprintf(format, args...))
}

func (v *verdict) judge() {
	var jobs []*pb.Job
	for _, id := range v.load.jobs {
		if j := v.w.settled(id); j != nil {
			jobs = append(jobs, j)
		} else {
			v.broken(lost, "the cluster does not know job %d", id)
		}
	}
	account, leases := v.account(), map[uint64]bool{}
	for _, log := range v.w.givenUp {
		v.broken(logGivenUp, "%s", log)
	}
	deadline := time.Now().Add(testTimeout)
	for _, j := range jobs {
		v.judgeLogEnds(j, deadline)
		v.judgeAttempts(j, leases)
		v.judgeTime(j)
		v.judgeEnd(j, account[entry{j.Id, lastAttempt(j).GetNumber(), "ends"}])
	}
	row := func(name string, value any) { fmt.Printf("%-46s %v\n", name, value) }
	row("faults", v.faults)
	row("faults not healed", v.faults-v.healed)
	row("jobs acknowledged", len(v.load.jobs))
	for _, promise := range []string{lost, madeTwice, settledTwice, heldTwice, overlapped, restarted, logIncomplete, logOpen, logGivenUp, notLinear, wrongTime} {
		row(promise, v.counts[promise])
	}
	row("other failures", v.w.failures.Load())
	row("longest time without service after a fault", fmt.Sprintf("%v (%s)", v.outage.Round(time.Millisecond), v.outageAfter))
}

// settled waits for a job's end. It returns nil if the cluster does not know the job.
func (w *world) settled(id uint64) (j *pb.Job) {
	w.until(func() (err error) {
		j, err = w.admin.Jobs().GetJob(w.t.Context(), &pb.GetJobRequest{Id: id})
		if !unknown(err) && j.GetOutcome() == nil {
			return fmt.Errorf("job %d has not ended: %v", id, err)
		}
		return nil
	})
	return j
}

// entry is a line of the builds' own account.
type entry struct {
	job     uint64
	attempt uint32
	what    string
}

func (v *verdict) account() map[entry]time.Time {
	text, err := os.ReadFile(v.w.Dir + "/account/runs")
	v.w.must(err)
	account := map[entry]time.Time{}
	for line := range strings.Lines(string(text)) {
		var e entry
		var at int64
		if n, err := fmt.Sscan(line, &e.job, &e.attempt, &e.what, &at); n < 3 { // a cancel may have killed date
			v.w.must(err)
		}
		switch _, again := account[e]; {
		case e.what == "overlaps":
			v.broken(overlapped, "%s", line)
		case e.what == "begins" && again:
			v.broken(heldTwice, "%s", line)
		case e.what == "begins" && v.load.calls[e.job] == nil && !v.w.forgotten[e.job]:
			v.broken(madeTwice, "nobody was told of job %d", e.job)
		}
		account[e] = time.Unix(0, at)
	}
	return account
}

// during reports whether an attempt was on the worker when it died.
func (d death) during(a *pb.Attempt) bool {
	const skew = time.Second // of the cluster's time
	return d.worker == a.Worker && time.UnixMilli(a.StartedMs).Before(d.to.Add(skew)) && time.UnixMilli(a.EndedMs).After(d.from.Add(-skew))
}

func (v *verdict) workerDied(a *pb.Attempt) bool {
	return slices.ContainsFunc(v.w.deaths, func(d death) bool { return d.during(a) })
}

func (v *verdict) judgeAttempts(j *pb.Job, leases map[uint64]bool) {
	for _, a := range j.Attempts {
		if leases[a.Lease] {
			v.broken(heldTwice, "job %d: %v", j.Id, a)
		}
		leases[a.Lease] = true
		byRestore := v.w.stopped[j.Id] && a.Number == 1 && strings.Contains(a.Outcome.GetMessage(), "restored from a snapshot")
		if a != lastAttempt(j) && !byRestore && !v.workerDied(a) {
			v.broken(restarted, "job %d, concurrency %v: %v", j.Id, j.Concurrency, a)
		}
	}
}

func (v *verdict) judgeTime(j *pb.Job) {
	submit, stamp := v.load.calls[j.Id][0], time.UnixMilli(j.SubmittedMs)
	if submit.called.Sub(stamp) > wrongBy || stamp.Sub(submit.returned) > wrongBy {
		v.broken(wrongTime, "job %d was submitted at %v, not %v", j.Id, submit.called, stamp)
	}
}

// judgeEnd is given the time at which the last attempt noted its end, if it did.
func (v *verdict) judgeEnd(j *pb.Job, ended time.Time) {
	calls := v.load.calls[j.Id]
	switch {
	case j.Outcome.Kind == pb.OutcomeKind_OUTCOME_CANCELLED:
		ended = time.Time{}
	case j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || ended.IsZero():
		v.broken(lost, "job %d did not run to its end: %v", j.Id, j.Attempts)
	default:
		v.judgeLog(j)
	}
	if told := v.load.followed[j.Id].job; told != nil && (told.SettledMs != j.SettledMs || stateOf(told) != stateOf(j)) {
		v.broken(settledTwice, "%v, then %v", told, j)
	}
	calls = append(calls, call{op: finished, called: cmp.Or(ended, calls[0].called), returned: time.Now(), saw: stateOf(j)})
	if !linearizable(calls) {
		v.broken(notLinear, "job %d: %+v", j.Id, calls)
	}
}

func (v *verdict) judgeLog(j *pb.Job) {
	a := lastAttempt(j)
	if a.Log == nil && slices.ContainsFunc(v.w.deaths, func(d death) bool { return d.diskLost && d.during(a) }) {
		return // only that disk had its end
	}
	if f, ok := v.load.followed[j.Id]; ok && !f.logWhole && !(f.warned && v.workerDied(a)) {
		v.broken(logIncomplete, "for the client that followed job %d: %v", j.Id, a)
	}
	ctx, cancel := context.WithTimeout(v.w.t.Context(), testTimeout)
	defer cancel()
	logs := follower{}
	err := v.w.admin.Tail(ctx, &pb.ReadLogRequest{Job: j.Id, Attempt: a.Number, Follow: true}, logs.Log)
	if err != nil || logs[a.Number] != wholeLog(j.Id, a.Worker) {
		v.broken(logIncomplete, "job %d has %d bytes, %v: %v", j.Id, len(logs[a.Number]), err, a)
	}
}
