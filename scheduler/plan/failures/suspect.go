package failures

import (
	"iter"
	"slices"
	"strings"
)

// A worker becomes a suspect for a client once five more of the client's jobs have failed there than
// succeeded. For a pause, the client's jobs go to other workers. Then the suspect gets them one at a
// time, as trials, until one succeeds. No other client is affected.
//
// A developer whose tests fail must not have to wait while a worker is free. So jobs wait out a
// pause only while another of the client's jobs runs elsewhere for comparison, or while the client
// has a long queue that the suspect could use up.

// trialInterval is how long a suspect must wait for another job while its trial job is running.
const trialInterval = 15_000

// Suspects returns a client's suspects by name, each with the time until which the client's jobs
// avoid it. From that time on, the worker may take a trial job.
func (t *Tracker) Suspects(client string) iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for _, c := range t.suspects[client] {
			if !yield(c.worker, c.avoidedUntil) {
				return
			}
		}
	}
}

// JudgeFailure updates the client's suspects after RecordFailure. If the client's jobs keep failing
// on most workers, as after a bad commit, the jobs are at fault. If they keep failing only on this
// one, it becomes a suspect, provided that maySuspect is true.
func (t *Tracker) JudgeFailure(a Attempt, maySuspect bool) {
	client := a.Work.Client
	r := t.records[a.Worker]
	switch {
	case !r.keepsFailing(client):
	case t.failsOnMostWorkers(client):
		t.acquitWorkers(client)
	case maySuspect:
		t.pauseSuspect(r.byClient[client], a)
		t.EndNeedlessPauses(client)
	}
}

// keepsFailing reports whether a client's jobs keep failing on the worker. After five consecutive
// failures of any clients' jobs, that holds for each of those clients.
func (r *workerRecord) keepsFailing(client string) bool {
	c, ok := r.byClient[client]
	return ok && (c.excess >= Threshold || r.inARow >= Threshold)
}

// failsOnMostWorkers reports whether a client's jobs keep failing on more than half of the active
// workers.
func (t *Tracker) failsOnMostWorkers(client string) bool {
	active := 0
	failing := 0
	for worker := range t.pool.ActiveWorkers() {
		active++
		if r, ok := t.records[worker]; ok && r.keepsFailing(client) {
			failing++
		}
	}
	return 2*failing > active
}

// pauseSuspect makes the worker of a failed attempt a suspect, and begins its next pause. The pauses
// grow only if the client's jobs have succeeded on other workers, or are still running there.
func (t *Tracker) pauseSuspect(c *clientFailures, a Attempt) {
	client := a.Work.Client
	if a.Started >= c.pause.end {
		if !c.hasSuccessElsewhere && !t.runsElsewhere(client, 0) {
			c.pause.length = 0
		}
		c.hasSuccessElsewhere = false
	}
	c.pause.extend(a)
	c.avoidedUntil = max(c.avoidedUntil, c.pause.end)
	if !slices.Contains(t.suspects[client], c) {
		t.suspects[client] = append(t.suspects[client], c)
		slices.SortFunc(t.suspects[client], func(a, b *clientFailures) int { return strings.Compare(a.worker, b.worker) })
	}
}

// EndNeedlessPauses lets a client's jobs use its suspects again if the jobs would otherwise wait
// without a good reason. Call it regularly while they avoid any suspect.
func (t *Tracker) EndNeedlessPauses(client string) {
	queued := t.pool.QueueLength(client)
	if queued == 0 {
		return
	}
	hasLongQueue := queued >= Threshold
	if hasLongQueue && (len(t.suspects[client]) == 1 || t.runsElsewhere(client, 0)) {
		// Keep the pauses: in a full pool, a broken worker is the only free one.
		return
	}
	for _, c := range t.suspects[client] {
		if c.pause.length == 0 || (hasLongQueue && c.hasSuccessElsewhere) {
			continue
		}
		// A job that started much earlier probably builds another commit, so it is no comparison.
		failedAt := c.pause.end - c.pause.length
		if !t.runsElsewhere(client, failedAt-firstPause) {
			c.pause = pause{}
			c.avoidedUntil = 0
		}
	}
}

// runsElsewhere reports whether a job of the client that started at since or later is running on a
// worker where the client's jobs have not been failing. That job's result will show whether the
// suspects or the jobs are at fault.
func (t *Tracker) runsElsewhere(client string, since int64) bool {
	for worker := range t.pool.WorkersRunning(client, since) {
		if r, ok := t.records[worker]; !ok || r.byClient[client] == nil {
			return true
		}
	}
	return false
}

// RecordStart is called when a worker gets a job of a client. It reports whether the job is a trial
// after a pause. If so, the client's other jobs avoid the worker for trialInterval.
func (t *Tracker) RecordStart(client, worker string, now int64) (isTrial bool) {
	for _, c := range t.suspects[client] {
		if c.worker == worker && c.pause.length > 0 {
			c.avoidedUntil = max(c.avoidedUntil, now+trialInterval)
			return true
		}
	}
	return false
}

// offsetFailure counts a success on a worker against its client's failures there. If the same work
// had failed on this worker, the jobs were at fault, so the evidence against the worker is dropped.
func (t *Tracker) offsetFailure(r *workerRecord, results *workResults, a Attempt) {
	client := a.Work.Client
	c, ok := r.byClient[client]
	if !ok {
		return
	}
	if slices.ContainsFunc(c.evidence, func(f failure) bool { return f.work == results && f.job <= a.Job }) {
		if r.keepsFailing(client) {
			t.acquitWorkers(client)
		}
		for _, other := range r.byClient {
			other.evidence = nil
		}
	}
	c.excess--
	if c.excess == 0 || a.Started >= c.pause.end {
		t.removeSuspect(client, c)
	}
	if c.excess == 0 {
		delete(r.byClient, client)
	}
}

// ConfirmFailures follows RecordSuccess, and counts the success against the other workers: the
// earlier failures of the same work there are now confirmed. It ends a suspect's pause if one more
// failure may now be enough to blame that worker.
func (t *Tracker) ConfirmFailures(a Attempt, now int64) {
	suspects := t.suspects[a.Work.Client]
	for _, c := range suspects {
		c.hasSuccessElsewhere = true
	}
	results, ok := t.work.results[a.Work]
	if !ok {
		return
	}
	before := results.lastSuccess
	t.work.addSuccess(results, a)
	isNewlyConfirmed := func(f failure) bool { return f.work == results && f.job > before && f.isConfirmed() }
	for _, c := range suspects {
		r := t.records[c.worker]
		if c.avoidedUntil <= now || r.blame != nil {
			continue
		}
		if slices.ContainsFunc(c.evidence, isNewlyConfirmed) && len(r.confirmedFailures()) >= Threshold {
			c.pause.end = min(c.pause.end, a.Ended)
			c.avoidedUntil = 0
		}
	}
}

// acquitWorkers is called when a client's jobs have turned out to be at fault themselves. It
// discards their failures as evidence against workers, and the client no longer has suspects.
func (t *Tracker) acquitWorkers(client string) {
	for _, r := range t.records {
		if c, ok := r.byClient[client]; ok {
			c.evidence = nil
			c.pause = pause{}
			c.avoidedUntil = 0
		}
	}
	t.ReleaseSuspects(client)
}

// ReleaseSuspects leaves a client without suspects. The failures still count towards blame.
func (t *Tracker) ReleaseSuspects(client string) { delete(t.suspects, client) }

func (t *Tracker) removeSuspect(client string, c *clientFailures) {
	t.suspects[client] = without(t.suspects[client], c)
	if len(t.suspects[client]) == 0 {
		delete(t.suspects, client)
	}
}

// without removes an item from a list, in place.
func without[T comparable](list []T, item T) []T {
	return slices.DeleteFunc(list, func(other T) bool { return other == item })
}
