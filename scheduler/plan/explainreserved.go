package plan

import (
	"fmt"
	"slices"
	"time"
)

// This file explains why a job waits for one particular worker.

// explainReserved describes the wait of a job that is reserved for the worker with its cache.
func (e *Explainer) explainReserved(j *job) []string {
	before := 0
	j.worker.reserved.Scan(func(o *job) bool {
		before++
		return o != j
	})
	details := []string{
		fmt.Sprintf("%s ahead in that worker's own queue", jobCount(before-1)),
		fmt.Sprintf("that worker has %s, %d free", slotCount(j.worker.slots), max(j.worker.freeSlots(), 0)),
	}
	if e.pool.awaitsCacheBuild(j.worker, j) {
		details = append(details, "the first build with that hint is still running there; other jobs go first until it ends")
	}
	return slices.Concat(details, e.explainIdleWait(j), e.explainFullPoolWait(j))
}

// explainIdleWait says how long a reserved job waits at most, and why that is worth it.
func (e *Explainer) explainIdleWait(j *job) []string {
	if j.idleDeadline == 0 {
		return nil
	}
	limit := "it waits for that worker only until another one has room for it"
	if !j.isOverdue(e.pool.now) {
		limit = fmt.Sprintf("it waits at most %v more for that worker; then any worker with room takes it",
			formatMillis(min(j.idleDeadline, j.fullPoolDeadline)+deadlineMargin-e.pool.now))
	}
	costs := e.pool.history.Costs(j.client, j.hint)
	if costs.IsWorkspace {
		return []string{limit, "that worker has the job's workspace"}
	}
	if !costs.Measured {
		return []string{limit,
			fmt.Sprintf("what the cache saves has not been measured yet, so it is worth a wait of %v at most",
				formatMillis(unmeasuredWaitLimit))}
	}
	return []string{limit, fmt.Sprintf("the cache saves %v: builds with this hint took %v with it and %v without",
		formatMillis(costs.Uncached-costs.Cached), formatMillis(costs.Cached), formatMillis(costs.Uncached))}
}

// explainFullPoolWait says when a reserved job's wait ends if no worker becomes idle.
func (e *Explainer) explainFullPoolWait(j *job) []string {
	waitsLongerInFullPool := j.idleDeadline != 0 && j.fullPoolDeadline > j.idleDeadline
	isPoolFull := j.class.idleReady.Len() == 0 && j.class.waiting.Len() > 0
	if !waitsLongerInFullPool || !isPoolFull {
		return nil
	}
	return []string{fmt.Sprintf("while other jobs keep the workers busy, it waits up to %v more, and then returns to the queue",
		formatMillis(j.fullPoolDeadline-e.pool.now))}
}

func (e *Explainer) explainExpectedWorker(j *job) string {
	return fmt.Sprintf("waiting up to %v for worker %q, which it prefers, to find the new leader",
		formatMillis(max(e.pool.expected.until-e.pool.now, 0)), j.awaited.record.Name)
}

func formatMillis(ms int64) string {
	return (time.Duration(ms) * time.Millisecond).Round(100 * time.Millisecond).String()
}
