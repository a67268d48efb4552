//go:build linux

package clustersim

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// totals adds up the summaries of histories.
type totals struct {
	mu        sync.Mutex
	histories int
	counts    map[string]int
}

// add takes a summary such as "seconds=62 faults=40".
func (t *totals) add(summary string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.counts == nil {
		t.counts = map[string]int{}
	}
	t.histories++
	for field := range strings.FieldsSeq(summary) {
		name, text, _ := strings.Cut(field, "=")
		count, err := strconv.Atoi(text)
		must(err)
		t.counts[name] += count
	}
}

// representativeRun is how many histories must meet each of requiredCounts, if all kinds of fault are allowed.
const representativeRun = 100

// requiredCounts are the situations without which the check of the waits would prove little.
var requiredCounts = []string{"lost-workers", "moves", "lacks-of-access", "late-deliveries"}

// listMissing returns the required counts that are zero, if the run was long enough to expect them.
func (t *totals) listMissing() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.histories < representativeRun {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(requiredCounts), func(name string) bool { return t.counts[name] > 0 })
}

func (t *totals) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.counts
	return strings.Join([]string{
		fmt.Sprintf("%d histories, %d minutes of cluster time, %d faults", t.histories, c["seconds"]/60, c["faults"]),
		fmt.Sprintf("%d elections, %d changes of members, %d installed snapshots, %d jobs", c["elections"], c["member-changes"], c["snapshots-installed"], c["jobs"]),
		fmt.Sprintf("%d uploads (%d borrowed), %d artifacts read, %d caches restored", c["uploads"], c["borrowing-uploads"], c["artifacts-read"], c["restored-caches"]),
		fmt.Sprintf("%d stages with one troubled worker (%d lost it when full), %d moves, %d lacks of access, %d late deliveries",
			c["worker-troubles"], c["lost-workers"], c["moves"], c["lacks-of-access"], c["late-deliveries"]),
		fmt.Sprintf("%d jobs sent to their caches after a failover, %d restores, %d recoveries", c["steered-jobs"], c["restores"], c["recoveries"]),
	}, "\n")
}
