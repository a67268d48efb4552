//go:build linux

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

// The violations that must never happen.
const (
	lost          = "jobs lost"
	createdTwice  = "jobs made twice"
	finishedTwice = "jobs finished twice"
	heldTwice     = "leases held twice"
	overlapped    = "concurrency keys overlapped"
	restarted     = "builds restarted although their worker lived"
	logIncomplete = "logs incomplete"
	logOpen       = "logs that never end"
	logAbandoned  = "logs given up during an outage"
	artifactsLost = "acknowledged artifacts lost or different"
	cacheDamaged  = "builds that found a damaged cache"
	wrongDiskUse  = "disks with other files than the state lists"
	notLinear     = "histories not linearizable"
	wrongTime     = "jobs with the time of a wrong clock"

	zoneOutvotes = "times that a zone kept half of the votes"
	cacheLost    = "saved caches lost"

	streamDamaged  = "streams with lost or doubled bytes"
	streamBroken   = "streams ended although their worker lived"
	streamRepeated = "commands with streams started twice"
)

// verdict compares what the clients were told, what the builds recorded, and the cluster's final state.
type verdict struct {
	w           *world
	load        *load
	faults      int
	healed      int
	outage      time.Duration
	outageAfter string
	counts      map[string]int

	artifactsCompared int // number of jobs whose artifacts were checked
	logsCutByPower    int
	undelivered       int // number of jobs for which isUndelivered holds
	cachesCompared    int
}

func (v *verdict) recordViolation(promise, format string, args ...any) {
	v.counts[promise]++
	v.w.t.Errorf("%s: %s", promise, fmt.Sprintf(format, args...))
}

func (v *verdict) checkAll() {
	var jobs []*pb.Job
	for _, id := range v.load.jobs {
		if j := v.w.waitForJob(id); j != nil {
			jobs = append(jobs, j)
		} else {
			v.recordViolation(lost, "the cluster does not know job %d", id)
		}
	}
	account, leases := v.readBuildRecords(), map[uint64]bool{}
	for _, log := range v.w.abandonedLogs {
		v.recordViolation(logAbandoned, "%s", log)
	}
	deadline := time.Now().Add(testTimeout)
	for _, j := range jobs {
		v.checkLogsComplete(j, deadline)
		v.checkAttempts(j, leases)
		v.checkSubmitTime(j)
		v.checkArtifacts(j)
		v.checkOutcome(j, account[buildRecord{j.Id, lastAttempt(j).GetNumber(), "ends"}])
	}
	v.checkStreams()
	v.w.checkCutsWereLossy()
	// Short runs skip this check, because nodes take two minutes to delete unused files.
	if !isShortRun() {
		v.checkDiskUse()
	}
	row := func(name string, value any) { fmt.Printf("%-46s %v\n", name, value) }
	row("faults", v.faults)
	row("faults not healed", v.faults-v.healed)
	row("hosts that lost power", v.w.powerCuts)
	row("of these, hosts that lost an unsynced file", v.w.lossyCuts)
	row("logs that say that a power cut took their end", v.logsCutByPower)
	row("jobs acknowledged", len(v.load.jobs))
	row("jobs whose artifacts were compared", v.artifactsCompared)
	row("jobs with a key that lost their artifacts", v.undelivered)
	row("streams compared", len(v.load.streams))
	for _, promise := range []string{lost, createdTwice, finishedTwice, heldTwice, overlapped, restarted,
		logIncomplete, logOpen, logAbandoned, artifactsLost, cacheDamaged, wrongDiskUse,
		notLinear, wrongTime, streamDamaged, streamBroken, streamRepeated} {
		row(promise, v.counts[promise])
	}
	if isAcrossSites() {
		row("caches compared in another site", v.cachesCompared)
		row(cacheLost, v.counts[cacheLost])
		row(zoneOutvotes, v.counts[zoneOutvotes])
	}
	if hasGateways() {
		v.checkGatewayBuilds()
		row("OCluster builds", len(v.w.gateways.builds))
		for _, promise := range []string{gatewayFailed, gatewayRepeated, gatewayShortLog} {
			row(promise, v.counts[promise])
		}
	}
	row("other failures", v.w.failures.Load())
	row("longest time without service after a fault", fmt.Sprintf("%v (%s)", v.outage.Round(time.Millisecond), v.outageAfter))
}

// waitForJob waits for a job to finish. It returns nil if the cluster does not know the job.
func (w *world) waitForJob(id uint64) (j *pb.Job) {
	w.waitFor(func() (err error) {
		j, err = w.AdminClient.Jobs().GetJob(w.t.Context(), &pb.GetJobRequest{Id: id})
		if !isUnknownJob(err) && j.GetOutcome() == nil {
			return fmt.Errorf("job %d has not finished: %v", id, err)
		}
		return nil
	})
	return j
}

// buildRecord is a line in the file that the builds themselves write.
type buildRecord struct {
	job     uint64
	attempt uint32
	event   string
}

func (v *verdict) readBuildRecords() map[buildRecord]time.Time {
	text, err := os.ReadFile(v.w.Dir + "/account/runs")
	v.w.Must(err)
	account := map[buildRecord]time.Time{}
	for line := range strings.Lines(string(text)) {
		var e buildRecord
		var at int64
		// The time is optional, because a cancellation may have killed the date command.
		if n, err := fmt.Sscan(line, &e.job, &e.attempt, &e.event, &at); n < 3 {
			v.w.Must(err)
		}
		switch _, again := account[e]; {
		case e.event == "overlaps":
			v.recordViolation(overlapped, "%s", line)
		case e.event == "finds-damage":
			v.recordViolation(cacheDamaged, "%s", line)
		case e.event == "begins" && again:
			v.recordViolation(heldTwice, "%s", line)
		case e.event == "begins" && v.load.calls[e.job] == nil && !v.w.forgotten[e.job]:
			v.recordViolation(createdTwice, "job %d was never acknowledged", e.job)
		}
		account[e] = time.Unix(0, at)
	}
	return account
}

// overlapsAttempt reports whether an attempt was on the worker when it died.
func (d death) overlapsAttempt(a *pb.Attempt) bool {
	const skew = time.Second // allowed difference between the cluster's time and the test's clock
	return d.worker == a.Worker && time.UnixMilli(a.StartedMs).Before(d.to.Add(skew)) && time.UnixMilli(a.EndedMs).After(d.from.Add(-skew))
}

func (v *verdict) workerDied(a *pb.Attempt) bool {
	return slices.ContainsFunc(v.w.deaths, func(d death) bool { return d.overlapsAttempt(a) })
}

func (v *verdict) checkAttempts(j *pb.Job, leases map[uint64]bool) {
	for _, a := range j.Attempts {
		if leases[a.Lease] {
			v.recordViolation(heldTwice, "job %d: %v", j.Id, a)
		}
		leases[a.Lease] = true
		byRestore := v.w.stopped[j.Id] && a.Number == 1 && strings.Contains(a.Outcome.GetMessage(), "restored from a snapshot")
		if a != lastAttempt(j) && !byRestore && !v.workerDied(a) && !v.w.isStoppedByBlackout(a) {
			v.recordViolation(restarted, "job %d, concurrency %v: %v", j.Id, j.Concurrency, a)
		}
	}
}

func (v *verdict) checkSubmitTime(j *pb.Job) {
	submit, stamp := v.load.calls[j.Id][0], time.UnixMilli(j.SubmittedMs)
	if submit.called.Sub(stamp) > maxClockError || stamp.Sub(submit.returned) > maxClockError {
		v.recordViolation(wrongTime, "job %d was submitted at %v, not %v", j.Id, submit.called, stamp)
	}
}

// checkOutcome checks a job's result and history. ended is when the last attempt recorded its end, if it did.
func (v *verdict) checkOutcome(j *pb.Job, ended time.Time) {
	calls := v.load.calls[j.Id]
	switch {
	case j.Outcome.Kind == pb.OutcomeKind_OUTCOME_CANCELLED:
		ended = time.Time{}
	case !ended.IsZero() && v.isUndelivered(j):
		v.undelivered++
	case j.Outcome.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || ended.IsZero():
		v.recordViolation(lost, "job %d did not run to its end: %v", j.Id, j.Attempts)
	default:
		v.checkLog(j)
	}
	if told := v.load.followed[j.Id].job; told != nil && (told.SettledMs != j.SettledMs || stateOf(told) != stateOf(j)) {
		v.recordViolation(finishedTwice, "%v, then %v", told, j)
	}
	calls = append(calls, call{op: finished, called: cmp.Or(ended, calls[0].called), returned: time.Now(), saw: stateOf(j)})
	if !isLinearizable(calls) {
		v.recordViolation(notLinear, "job %d: %+v", j.Id, calls)
	}
}

// isUndelivered reports whether a job with a concurrency key has lost its lease between its command's
// success and the storing of its artifacts. Such a job must not run again, and ends as a worker error.
func (v *verdict) isUndelivered(j *pb.Job) bool {
	v.load.mu.Lock()
	hasArtifacts := v.load.files[j.Id] != nil
	v.load.mu.Unlock()
	isReportedSo := j.Outcome.Kind == pb.OutcomeKind_OUTCOME_WORKER_ERROR && j.Outcome.Command == pb.CommandState_COMMAND_STATE_SUCCEEDED
	hasLostLease := v.workerDied(lastAttempt(j)) || v.w.isStoppedByBlackout(lastAttempt(j))
	return j.Concurrency != nil && hasArtifacts && isReportedSo && hasLostLease
}

func (v *verdict) checkLog(j *pb.Job) {
	a := lastAttempt(j)
	if a.Log == nil && slices.ContainsFunc(v.w.deaths, func(d death) bool { return d.diskLost && d.overlapsAttempt(a) }) {
		return // only the lost disk had the end of the log
	}
	ctx, cancel := context.WithTimeout(v.w.t.Context(), testTimeout)
	defer cancel()
	logs := follower{}
	err := v.w.AdminClient.Tail(ctx, &pb.ReadLogRequest{Job: j.Id, Attempt: a.Number, Follow: true}, logs.Log)
	if err == nil && v.w.isLogCutByPower(logs[a.Number], j.Id, a) {
		v.logsCutByPower++
		return
	}
	if f, ok := v.load.followed[j.Id]; ok && !f.logComplete && !(f.warned && v.workerDied(a)) {
		v.recordViolation(logIncomplete, "for the client that followed job %d, it ended with %q: %v", j.Id, f.logEnd, a)
	}
	if err != nil || !isExpectedLog(logs[a.Number], j.Id, a.Worker) {
		v.recordViolation(logIncomplete, "job %d has %d bytes, %v: %v\n%s", j.Id, len(logs[a.Number]), err, a, buildOutput.ReplaceAllString(logs[a.Number], ""))
	}
}
