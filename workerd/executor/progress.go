package executor

import (
	"sync/atomic"

	"github.com/weirbuild/weir/proto/pb"
)

// Progress records how far an attempt's command has got before its exit. The command counts as
// started unless the executor says otherwise. A nil Progress records nothing.
type Progress struct{ state atomic.Int32 }

// ReportPreparing says that the command has not started. Whoever calls it must make sure that
// ReportStart is called before anything of the job's own runs.
func (p *Progress) ReportPreparing() { p.setState(pb.CommandState_COMMAND_STATE_NOT_STARTED) }

// ReportStart says that the command may run from now on.
func (p *Progress) ReportStart() { p.setState(pb.CommandState_COMMAND_STATE_UNKNOWN) }

// ReportStopAfterStep says that a step has succeeded, and that the worker itself cannot go on.
func (p *Progress) ReportStopAfterStep() { p.setState(pb.CommandState_COMMAND_STATE_STEP_SUCCEEDED) }

func (p *Progress) setState(state pb.CommandState) {
	if p != nil {
		p.state.Store(int32(state))
	}
}

// State returns what was last reported.
func (p *Progress) State() pb.CommandState {
	if p == nil || p.state.Load() == 0 {
		return pb.CommandState_COMMAND_STATE_UNKNOWN
	}
	return pb.CommandState(p.state.Load())
}

// MayHaveStarted reports whether the command may have started.
func (p *Progress) MayHaveStarted() bool {
	return p.State() != pb.CommandState_COMMAND_STATE_NOT_STARTED
}

// ReportExit passes o to OnExit if it is the outcome of a command that has ended by itself. Call it
// as soon as the command's processes are gone, before any other work. o may be nil.
func (t Task) ReportExit(o *pb.Outcome) {
	hasFailed := o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && t.Progress.MayHaveStarted()
	if t.OnExit != nil && (hasFailed || o.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED) {
		t.OnExit(o)
	}
}
