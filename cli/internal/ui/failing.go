package ui

import (
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// BlameOf returns the leader's evidence that a worker itself causes failures, or nil. Consecutive
// failures alone are not evidence. But a leader of release 0.6.0 holds workers back for them, so
// BlameOf reports that case too.
func BlameOf(w *pb.Worker) *pb.WorkerBlame {
	if w.Blame == nil && w.Failing.GetHeldBack() {
		return &pb.WorkerBlame{Failures: w.Failing.Failures, HeldBack: true, NextTryMsFromNow: w.Failing.NextTryMsFromNow}
	}
	return w.Blame
}

// WorkerState returns a worker's state for display. A ready worker that is blamed for failures is
// "held back" or "failing".
func WorkerState(w *pb.Worker) string {
	blame := BlameOf(w)
	switch {
	case w.State != "ready" || blame == nil:
		return w.State
	case blame.HeldBack:
		return "held back"
	}
	return "failing"
}

// DescribeBlame says what failures a worker is blamed for, and the consequence. The text is meant
// to follow the worker's name in a sentence. It is "" if the worker is not blamed.
func DescribeBlame(w *pb.Worker) string {
	blame := BlameOf(w)
	if blame == nil {
		return ""
	}
	text := fmt.Sprintf("has failed %d attempts at work that succeeds elsewhere", blame.Failures)
	if w.Blame == nil {
		text = fmt.Sprintf("has failed %d attempts in a row", blame.Failures)
	}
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
// failures.
func FindFailingWorkers(workers []*pb.Worker) (found []FailingWorkers) {
	var pools []string
	ready, failing := map[string]int{}, map[string][]*pb.Worker{}
	for _, w := range workers {
		if w.State != "ready" {
			continue
		}
		ready[w.Pool]++
		if BlameOf(w) == nil {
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
		return fmt.Sprintf("worker %s of pool %s %s", first.Name, first.Pool, DescribeBlame(first))
	}
	var names []string
	for _, w := range failing[:min(len(failing), maxFailingNamed)] {
		blame, heldBack := BlameOf(w), ""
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
