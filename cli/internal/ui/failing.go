package ui

import (
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// WorkerState is a worker's state. One that is ready but keeps failing is "held back" or "failing".
func WorkerState(w *pb.Worker) string {
	switch {
	case w.State != "ready" || w.Failing == nil:
		return w.State
	case w.Failing.HeldBack:
		return "held back"
	}
	return "failing"
}

// DescribeStreak says what a failing worker has done, and what follows. It continues the worker's name.
func DescribeStreak(s *pb.FailureStreak) string {
	text := fmt.Sprintf("has failed %d attempts in a row", s.Failures)
	switch {
	case s.NextTryMsFromNow > 0:
		left := time.Duration(s.NextTryMsFromNow) * time.Millisecond
		return text + ", and is held back for another " + Short(max(left, time.Second))
	case s.HeldBack:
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

// FindFailingWorkers returns a finding for each pool with workers that take jobs and keep failing.
func FindFailingWorkers(workers []*pb.Worker) (found []FailingWorkers) {
	var pools []string
	ready, failing := map[string]int{}, map[string][]*pb.Worker{}
	for _, w := range workers {
		if w.State != "ready" {
			continue
		}
		ready[w.Pool]++
		if w.Failing == nil {
			continue
		}
		if len(failing[w.Pool]) == 0 {
			pools = append(pools, w.Pool)
		}
		failing[w.Pool] = append(failing[w.Pool], w)
	}
	for _, pool := range pools {
		found = append(found, FailingWorkers{describeFailing(failing[pool], ready[pool]), failing[pool]})
	}
	return found
}

func describeFailing(failing []*pb.Worker, ready int) string {
	first := failing[0]
	if len(failing) == 1 {
		return fmt.Sprintf("worker %s of pool %s %s", first.Name, first.Pool, DescribeStreak(first.Failing))
	}
	var names []string
	for _, w := range failing[:min(len(failing), maxFailingNamed)] {
		heldBack := ""
		if w.Failing.HeldBack {
			heldBack = ", held back"
		}
		names = append(names, fmt.Sprintf("%s (%d in a row%s)", w.Name, w.Failing.Failures, heldBack))
	}
	text := fmt.Sprintf("%d of %d workers of pool %s keep failing: %s", len(failing), ready, first.Pool, strings.Join(names, ", "))
	if len(failing) > maxFailingNamed {
		text += fmt.Sprintf(" and %d more", len(failing)-maxFailingNamed)
	}
	if 2*len(failing) > ready {
		text += "; the cause is probably in the jobs"
	}
	return text
}
