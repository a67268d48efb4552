package ui

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestFailingWorkersAreNamedByPool(t *testing.T) {
	heldBack := &pb.WorkerBlame{Failures: 7, HeldBack: true, NextTryMsFromNow: 42_000}
	workers := []*pb.Worker{
		{Pool: "arm", Name: "a1", State: "ready", Blame: heldBack},
		{Pool: "arm", Name: "a2", State: "ready", Blame: &pb.WorkerBlame{Failures: 5}},
		{Pool: "linux", Name: "w1", State: "ready", Failing: &pb.FailureStreak{Failures: 20}},
		{Pool: "linux", Name: "w2", State: "ready", Blame: heldBack},
		{Pool: "linux", Name: "w3", State: "paused", Blame: &pb.WorkerBlame{Failures: 9}},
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
		"2 of 2 workers of pool arm keep failing: a1 (7 attempts, held back), a2 (5 attempts)",
		"worker w2 of pool linux has failed 7 attempts at work that succeeds elsewhere, and is held back for another 42s",
	}; !slices.Equal(findings, want) {
		t.Errorf("the findings are %q, want %q", findings, want)
	}
}

func TestPoolIsNamedIfAllReadyWorkersKeepFailing(t *testing.T) {
	workers := []*pb.Worker{
		{Pool: "alone", Name: "a1", State: "ready", Failing: &pb.FailureStreak{Failures: 6}},
		{Pool: "alone", Name: "a2", State: "paused"},
		{Pool: "both", Name: "b1", State: "ready", Failing: &pb.FailureStreak{Failures: 9}},
		{Pool: "both", Name: "b2", State: "ready", Failing: &pb.FailureStreak{Failures: 5}},
		{Pool: "half", Name: "h1", State: "ready", Failing: &pb.FailureStreak{Failures: 20}},
		{Pool: "half", Name: "h2", State: "ready"},
		{Pool: "paused", Name: "p1", State: "paused", Failing: &pb.FailureStreak{Failures: 5}},
	}
	var findings []string
	for _, found := range FindFailingWorkers(workers) {
		findings = append(findings, found.Text)
	}
	if want := []string{
		"worker a1 of pool alone has failed 6 attempts in a row, and the pool has no other ready worker; the cause may be the worker or the jobs",
		"all 2 ready workers of pool both have failed at least 5 attempts in a row; the cause may be the workers or the jobs",
	}; !slices.Equal(findings, want) {
		t.Errorf("the findings are %q, want %q", findings, want)
	}
}
