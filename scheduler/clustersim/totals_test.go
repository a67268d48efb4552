//go:build linux

package clustersim

import (
	"fmt"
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

func (t *totals) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.counts
	return strings.Join([]string{
		fmt.Sprintf("%d histories, %d minutes of cluster time, %d faults", t.histories, c["seconds"]/60, c["faults"]),
		fmt.Sprintf("%d elections, %d changes of members, %d installed snapshots, %d jobs", c["elections"], c["member-changes"], c["snapshots-installed"], c["jobs"]),
		fmt.Sprintf("%d uploads (%d borrowed), %d artifacts read, %d caches restored", c["uploads"], c["borrowing-uploads"], c["artifacts-read"], c["restored-caches"]),
		fmt.Sprintf("%d jobs sent to their caches after a failover, %d restores, %d recoveries", c["steered-jobs"], c["restores"], c["recoveries"]),
	}, "\n")
}
