//go:build linux

package chaostest

import (
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/weirbuild/weir/proto/pb"
)

type op string

const (
	submitted       op = "submit"
	cancelled       op = "cancel"
	maybeCancelled  op = "cancel without an answer"
	tooLateToCancel op = "refused cancel"
	finished        op = "finish"
	read            op = "read"
)

// call is one operation on a job.
type call struct {
	op               op
	called, returned time.Time
	saw              jobState // the state that a read saw, or that a finish produced
}

// jobState is a job's state in the reference model: a single-process scheduler that never fails.
type jobState struct {
	exists, cancelling bool
	outcome            pb.OutcomeKind
}

func stateOf(j *pb.Job) jobState {
	outcome := j.GetOutcome().GetKind()
	return jobState{exists: j != nil, cancelling: j.GetCancelRequested() && outcome == 0, outcome: outcome}
}

// nextStates returns the states that a job may have after a call, or none if the call is impossible.
func (s jobState) nextStates(c call) []any {
	open, cancelling := s.exists && s.outcome == 0, jobState{exists: true, cancelling: true}
	byCancel := pb.OutcomeKind_OUTCOME_CANCELLED
	switch {
	case c.op == submitted && !s.exists:
		return []any{jobState{exists: true}}
	case c.op == cancelled && open:
		return []any{cancelling}
	case c.op == maybeCancelled && open:
		return []any{s, cancelling}
	case c.op == finished && open && (s.cancelling || c.saw.outcome != byCancel):
		return []any{c.saw}
	case c.op == read && c.saw == s, c.op == maybeCancelled, c.op == tooLateToCancel && s.outcome != 0 && s.outcome != byCancel:
		return []any{s}
	}
	return nil
}

// isLinearizable reports whether the history of one job is linearizable.
func isLinearizable(calls []call) bool {
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{jobState{}} },
		Step: func(s, c, _ any) []any { return s.(jobState).nextStates(c.(call)) },
	}
	var history []porcupine.Operation
	for _, c := range calls {
		history = append(history, porcupine.Operation{Input: c, Call: c.called.UnixNano(), Return: c.returned.UnixNano()})
	}
	return porcupine.CheckOperations(model.ToModel(), history)
}

func TestLinearizabilityCheck(t *testing.T) {
	at := func(second int64, op op, saw jobState) call {
		return call{op, time.Unix(second, 0), time.Unix(second, 1), saw}
	}
	none, open := jobState{}, jobState{exists: true}
	good := jobState{exists: true, outcome: pb.OutcomeKind_OUTCOME_SUCCEEDED}
	for what, c := range map[string]struct {
		call
		want bool
	}{
		"a read in time":         {at(2, read, open), true},
		"a lost job":             {at(2, read, none), false},
		"a result before it ran": {at(2, read, good), false},
		"a stale read":           {at(4, read, open), false},
		"a second result":        {at(4, finished, good), false},
		"a cancel after the end": {at(4, cancelled, none), false},
		"an id given twice":      {at(4, submitted, none), false},
	} {
		if got := isLinearizable([]call{at(1, submitted, none), at(3, finished, good), c.call}); got != c.want {
			t.Errorf("%s: linearizable is %v", what, got)
		}
	}
}
