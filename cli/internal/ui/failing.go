package ui

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
)

// WorkerState returns a worker's state for display. A ready worker that is blamed for failures is
// "held back" or "failing".
func WorkerState(w *pb.Worker) string {
	blame := w.Blame
	switch {
	case w.State != statename.WorkerReady || blame == nil:
		return w.State
	case blame.HeldBack:
		return "held back"
	}
	return "failing"
}

// DescribeBlame says what failures a worker is blamed for, and the consequence. The text is meant
// to follow the worker's name in a sentence. It is "" if the worker is not blamed.
func DescribeBlame(w *pb.Worker) string {
	blame := w.Blame
	if blame == nil {
		return ""
	}
	text := fmt.Sprintf("has failed %d attempts at work that succeeds elsewhere", blame.Failures)
	switch {
	case blame.NextTryMsFromNow > 0:
		left := time.Duration(blame.NextTryMsFromNow) * time.Millisecond
		return text + ", and is held back for another " + Short(max(left, time.Second))
	case blame.HeldBack:
		return text + ", and gets one job at a time"
	}
	return text
}

// FailingWorkers is a finding about the workers of one pool that keep failing.
type FailingWorkers struct {
	Text    string
	Workers []*pb.Worker
}

// maxFailingNamed is how many failing workers of a pool are named.
const maxFailingNamed = 5

// FindFailingWorkers returns one finding for each pool that has ready workers that are blamed for
// failures, or whose ready workers all keep failing. In the second case no worker can be blamed,
// since there is no success to compare with.
func FindFailingWorkers(workers []*pb.Worker) (found []FailingWorkers) {
	var pools []string
	readyByPool := map[string][]*pb.Worker{}
	for _, w := range workers {
		if w.State != statename.WorkerReady {
			continue
		}
		if len(readyByPool[w.Pool]) == 0 {
			pools = append(pools, w.Pool)
		}
		readyByPool[w.Pool] = append(readyByPool[w.Pool], w)
	}
	for _, pool := range pools {
		ready := readyByPool[pool]
		blamed := slices.DeleteFunc(slices.Clone(ready), func(w *pb.Worker) bool { return w.Blame == nil })
		switch {
		case len(blamed) > 0:
			found = append(found, FailingWorkers{describeBlamed(blamed, len(ready)), blamed})
		case !slices.ContainsFunc(ready, func(w *pb.Worker) bool { return w.Failing == nil }):
			found = append(found, FailingWorkers{describeFailingPool(ready), ready})
		}
	}
	return found
}

// describeFailingPool describes a pool whose ready workers all keep failing.
func describeFailingPool(ready []*pb.Worker) string {
	first := ready[0]
	if len(ready) == 1 {
		return fmt.Sprintf("worker %s of pool %s has failed %d attempts in a row, and the pool has no other ready worker; "+
			"the cause may be the worker or the jobs", first.Name, first.Pool, first.Failing.Failures)
	}
	fewest := first.Failing.Failures
	for _, w := range ready {
		fewest = min(fewest, w.Failing.Failures)
	}
	return fmt.Sprintf("all %d ready workers of pool %s have failed at least %d attempts in a row; "+
		"the cause may be the workers or the jobs", len(ready), first.Pool, fewest)
}

func describeBlamed(failing []*pb.Worker, ready int) string {
	first := failing[0]
	if len(failing) == 1 {
		return fmt.Sprintf("worker %s of pool %s %s", first.Name, first.Pool, DescribeBlame(first))
	}
	var names []string
	for _, w := range failing[:min(len(failing), maxFailingNamed)] {
		blame := w.Blame
		heldBack := ""
		if blame.HeldBack {
			heldBack = ", held back"
		}
		names = append(names, fmt.Sprintf("%s (%d attempts%s)", w.Name, blame.Failures, heldBack))
	}
	text := fmt.Sprintf("%d of %d workers of pool %s keep failing: %s", len(failing), ready, first.Pool, strings.Join(names, ", "))
	if len(failing) > maxFailingNamed {
		text += fmt.Sprintf(" and %d more", len(failing)-maxFailingNamed)
	}
	return text
}
