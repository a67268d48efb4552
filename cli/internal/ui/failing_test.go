package ui

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestFailingWorkersAreNamedByPool(t *testing.T) {
	heldBack := &pb.FailureStreak{Failures: 7, HeldBack: true, NextTryMsFromNow: 42_000}
	workers := []*pb.Worker{
		{Pool: "arm", Name: "a1", State: "ready", Failing: heldBack},
		{Pool: "arm", Name: "a2", State: "ready", Failing: &pb.FailureStreak{Failures: 5}},
		{Pool: "linux", Name: "w1", State: "ready"},
		{Pool: "linux", Name: "w2", State: "ready", Failing: heldBack},
		{Pool: "linux", Name: "w3", State: "paused", Failing: &pb.FailureStreak{Failures: 9}},
	}
	var states, findings []string
	for _, w := range workers {
		states = append(states, WorkerState(w))
	}
	if want := []string{"held back", "failing", "ready", "held back", "paused"}; !slices.Equal(states, want) {
		t.Errorf("the states are %q, want %q", states, want)
	}
	for _, found := range FindFailingWorkers(workers) {
		findings = append(findings, found.Text)
	}
	if want := []string{
		"2 of 2 workers of pool arm keep failing: a1 (7 in a row, held back), a2 (5 in a row); the cause is probably in the jobs",
		"worker w2 of pool linux has failed 7 attempts in a row, and is held back for another 42s",
	}; !slices.Equal(findings, want) {
		t.Errorf("the findings are %q, want %q", findings, want)
	}
}
