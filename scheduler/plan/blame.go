package plan

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A worker is blamed if five jobs have failed there whose work then succeeded elsewhere, and such work fails
// there again. A bad commit and its fix would explain the five, but not the next one. And work that often
// fails on other workers too, such as a developer's, must fail so often that chance does not explain it.
// In that chance, each success elsewhere lets one failure count.

// maxChance is how unlikely a worker's failures must be, at the other workers' rates.
const maxChance = 1e-5

// blame describes a worker that fails work which succeeds elsewhere. All pools blame workers; holdback.go
// acts on it.
type blame struct {
	failures  int
	work      []*workResults // which has led to the blame
	clients   []string       // whose jobs have failed there
	since     int64
	successes int // of those clients' jobs, since the last failure
	pause     pause
}

// confirmedFailures returns the failures on a worker whose work has since succeeded elsewhere.
func (r *workerRecord) confirmedFailures() (confirmed []failure) {
	for _, client := range slices.Sorted(maps.Keys(r.doubts)) {
		for _, f := range r.doubts[client].evidence {
			if f.isConfirmed() {
				confirmed = append(confirmed, f)
			}
		}
	}
	return confirmed
}

// provesFault reports whether a worker's latest failure completes the evidence against it.
func (p *Pool) provesFault(latest failure, worker string) bool {
	confirmed := p.records[worker].confirmedFailures()
	failsAgain := !latest.isConfirmed() && slices.ContainsFunc(confirmed, func(f failure) bool { return f.work == latest.work })
	if !failsAgain || len(confirmed) < FailingAfter {
		return false
	}
	chance := p.tallyElsewhere(latest.work, worker).estimateFailureRate()
	counted := map[*workResults]int{}
	for _, f := range confirmed {
		elsewhere := p.tallyElsewhere(f.work, worker)
		counted[f.work]++
		if counted[f.work] <= elsewhere.runs-elsewhere.failures { // a developer's many tries end with one fix
			chance *= elsewhere.estimateFailureRate()
		}
	}
	return chance < maxChance
}

// estimateFailureRate adds one failure and one success, which keep a few runs from proving much.
func (t tally) estimateFailureRate() float64 { return float64(t.failures+1) / float64(t.runs+2) }

// tallyElsewhere adds up the runs of some work on other workers. Suspects are left out, or two broken workers
// would excuse each other.
func (p *Pool) tallyElsewhere(results *workResults, worker string) (all tally) {
	for name, t := range results.tallies {
		r, ok := p.records[name]
		isBroken := ok && t.failures == t.runs && (r.blame != nil || r.isSuspect(results.client))
		if name != worker && !isBroken {
			all.runs += t.runs
			all.failures += t.failures
		}
	}
	return all
}

func (p *Pool) beginBlame(r *workerRecord, a *fsm.Attempt) {
	confirmed := r.confirmedFailures()
	r.blame = &blame{failures: len(confirmed) + 1, since: a.Ended}
	for _, f := range confirmed {
		r.blame.work = appendNew(r.blame.work, f.work)
		r.blame.clients = appendNew(r.blame.clients, f.work.client)
	}
	r.blame.pause.extend(a)
	p.reviewHolds()
}

func (p *Pool) extendBlame(b *blame, failed failure, a *fsm.Attempt) {
	b.clients, b.successes = appendNew(b.clients, failed.work.client), 0
	b.pause.extend(a)
	if failed.work.lastSuccess != 0 {
		b.failures++
	}
	if p.overtakesHeldBack(a.Worker) {
		p.reviewHolds()
	}
}

// reviewBlame counts a success on a worker. Work that never failed there proves little, as a linter passes
// without a compiler. So the blame ends if the work succeeds that has led to it, or five jobs in a row of the
// clients whose jobs had failed.
func (p *Pool) reviewBlame(client string, results *workResults, a *fsm.Attempt) {
	b := p.blameOf(a.Worker)
	if b == nil || a.Started < b.since || !slices.Contains(b.clients, client) {
		return
	}
	b.successes++
	if b.successes < FailingAfter && !slices.Contains(b.work, results) {
		return
	}
	p.forgetRecord(a.Worker)
}

func appendNew[T comparable](list []T, item T) []T {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}

// blameOf returns nil for a worker that is not blamed.
func (p *Pool) blameOf(worker string) *blame {
	if r, ok := p.records[worker]; ok {
		return r.blame
	}
	return nil
}

// ShowBlame describes a worker that is blamed. It returns nil for any other.
func (p *Pool) ShowBlame(worker string) *pb.WorkerBlame {
	b := p.blameOf(worker)
	if b == nil {
		return nil
	}
	shown := &pb.WorkerBlame{Failures: uint32(b.failures)}
	if w, ok := p.workers[worker]; ok && w.isHeldBack {
		shown.HeldBack, shown.NextTryMsFromNow = true, max(b.pause.end-p.now, 0)
	}
	return shown
}

// ExplainBlame returns a line about a worker that is blamed, and none about any other.
func (p *Pool) ExplainBlame(worker string) []string {
	b := p.ShowBlame(worker)
	if b == nil {
		return nil
	}
	line := fmt.Sprintf("worker %q has failed %d attempts at work that succeeds elsewhere", worker, b.Failures)
	switch {
	case b.NextTryMsFromNow > 0:
		left := time.Duration(b.NextTryMsFromNow) * time.Millisecond
		line += fmt.Sprintf(", and is held back for another %v", max(left.Round(time.Second), time.Second))
	case b.HeldBack:
		line += ", and gets one job at a time"
	}
	return []string{line}
}
