package verdict

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

const (
	notStarted = pb.CommandState_COMMAND_STATE_NOT_STARTED
	secret     = "open-sesame"
)

// An invariant says that a report must have a property whenever a condition applies.
type invariant struct {
	name        string
	when, holds func(f Facts, report *pb.Outcome) bool
}

func isSuccess(_ Facts, report *pb.Outcome) bool { return report.Kind == succeeded }
func always(Facts, *pb.Outcome) bool             { return true }

var invariants = []invariant{
	{"no success unless the command has exited with 0", isSuccess,
		func(f Facts, _ *pb.Outcome) bool { return f.Exit.GetKind() == succeeded }},
	{"no success unless all that was packed is stored, and the report names it", isSuccess,
		func(f Facts, r *pb.Outcome) bool {
			isStored := f.Files.IsStored && r.ArtifactsBundle != nil
			return f.Files.Err == nil && (isStored || !f.Files.IsPacked)
		}},
	{"no success unless the required artifacts are stored",
		func(f Facts, r *pb.Outcome) bool { return r.Kind == succeeded && f.Job.RequiresArtifacts },
		func(f Facts, _ *pb.Outcome) bool { return f.Files.IsStored && len(f.Files.Missing) == 0 }},
	{"no success with a flaw", isSuccess,
		func(f Facts, _ *pb.Outcome) bool { return f.Flaws == Flaws{} }},
	{"a success has all of its output", isSuccess,
		func(f Facts, r *pb.Outcome) bool { return r.Output == f.Exit.Output || r.Output == "reference" }},
	{"a success blames nothing", isSuccess,
		func(_ Facts, r *pb.Outcome) bool { return r.MachineFault == noFault && r.ExitCode == 0 }},
	{"a build that has succeeded, with nothing left to store, succeeds unless it is cancelled",
		func(f Facts, _ *pb.Outcome) bool {
			return f.Exit.GetKind() == succeeded && !f.Job.StoresFiles && f.Exit.Output == "" && f.Flaws == Flaws{}
		},
		func(_ Facts, r *pb.Outcome) bool { return r.Kind == succeeded || r.Kind == cancelled }},

	{"no report says that a command has not started once it may have",
		func(f Facts, _ *pb.Outcome) bool { return f.Progress != notStarted },
		func(_ Facts, r *pb.Outcome) bool { return r.Command != notStarted }},
	{"a command that has not started is reported so",
		func(f Facts, _ *pb.Outcome) bool { return f.Progress == notStarted },
		func(_ Facts, r *pb.Outcome) bool { return r.Command == notStarted }},
	{"every report tells of the command's exit",
		func(f Facts, _ *pb.Outcome) bool { return f.Exit != nil },
		func(f Facts, r *pb.Outcome) bool {
			if f.Exit.Kind == succeeded {
				return ReadCommandState(r) == pb.CommandState_COMMAND_STATE_SUCCEEDED
			}
			return r.Command == pb.CommandState_COMMAND_STATE_FAILED
		}},
	{"only a worker that has stopped an at-most-once job says so",
		func(_ Facts, r *pb.Outcome) bool { return r.Command == pb.CommandState_COMMAND_STATE_STOPPED },
		func(f Facts, _ *pb.Outcome) bool {
			return f.Job.IsAtMostOnce && f.Exit == nil && f.Stop != NotStopped && f.Stop != Restarted
		}},

	{"only a cancellation or the machine's fault replaces a command's failure",
		func(f Facts, _ *pb.Outcome) bool { return f.Exit.GetKind() == failed },
		func(_ Facts, r *pb.Outcome) bool {
			return r.Kind == failed || r.Kind == cancelled || (r.Kind == workerError && r.MachineFault != noFault)
		}},
	{"the failed build of a job that is not repeatable is never the worker's error",
		func(f Facts, _ *pb.Outcome) bool {
			return f.Exit.GetKind() == failed && JudgeEnd(f).Outcome.GetKind() == failed && !f.Job.IsRepeatable
		},
		func(_ Facts, r *pb.Outcome) bool { return r.Kind != workerError }},
	{"a failed command whose job deserves a repeat keeps its machine's fault",
		func(f Facts, _ *pb.Outcome) bool {
			return f.Exit != nil && f.Job.IsRepeatable && DeservesRepeat(f) && f.Exit.Kind == failed
		},
		func(_ Facts, r *pb.Outcome) bool { return r.MachineFault != noFault }},
	{"a sound machine gets no blame",
		func(f Facts, _ *pb.Outcome) bool {
			return f.Machine == Machine{} && !f.Files.HasNoRoom && f.Progress != notStarted
		},
		func(_ Facts, r *pb.Outcome) bool { return r.MachineFault == noFault }},

	{"every report has a kind, and little output", always,
		func(_ Facts, r *pb.Outcome) bool { return r.Kind != 0 && len(r.Output) <= longoutput.MaxInlineBytes }},
	{"no message shows a secret", always,
		func(_ Facts, r *pb.Outcome) bool { return !strings.Contains(r.Message, secret) }},
}

func TestInvariants(t *testing.T) {
	t.Parallel()
	applied := map[string]bool{}
	for seed := range uint64(testenv.Shrink(t, 100_000, 10_000)) {
		f := newHistory(seed).play()
		exit, build := proto.CloneOf(f.Exit), proto.CloneOf(f.Build.Outcome)
		report := Decide(f)
		if !proto.Equal(Decide(f), report) || !proto.Equal(f.Exit, exit) || !proto.Equal(f.Build.Outcome, build) {
			t.Fatalf("seed %d: Decide has changed its facts: %+v", seed, f)
		}
		for _, rule := range invariants {
			if !rule.when(f, report) {
				continue
			}
			applied[rule.name] = true
			if !rule.holds(f, report) {
				t.Fatalf("seed %d breaks %q:\nreport: %.300v\nfacts: %+.300v", seed, rule.name, report, f)
			}
		}
	}
	if len(applied) != len(invariants) {
		t.Errorf("only these invariants were tested: %v", applied)
	}
}

// history makes the facts of a random attempt, in the order in which a worker learns them.
type history struct {
	*rand.Rand
	f Facts
}

func newHistory(seed uint64) *history { return &history{Rand: rand.New(rand.NewPCG(seed, 0))} }

func (h *history) oneIn(n int) bool { return h.IntN(n) == 0 }

func (h *history) play() Facts {
	h.chooseJob()
	h.runBuild()
	if h.oneIn(10) {
		return Facts{Job: h.f.Job, Progress: h.f.Progress, Exit: h.f.Exit, Stop: Restarted}
	}
	h.examineMachine()
	if h.f.Job.StoresFiles {
		h.storeFiles()
	}
	h.endAttempt()
	return h.f
}

func (h *history) chooseJob() {
	job := Job{Attempt: 1 + h.IntN(MaxFreeHandBacks+3), StoresFiles: h.oneIn(2)}
	job.Secrets = [][]byte{[]byte(secret)}
	job.IsDeployment = h.oneIn(3)
	job.IsAtMostOnce = job.IsDeployment && h.oneIn(2)
	job.IsRepeatable = !job.IsDeployment && !h.oneIn(3)
	job.RequiresArtifacts = job.StoresFiles && h.oneIn(2)
	h.f.Job = job
}

// stopAttempt returns what an executor returns for the stop.
func (h *history) stopAttempt() End {
	h.f.Stop = Stopped
	switch {
	case h.oneIn(3):
		return End{Outcome: &pb.Outcome{Kind: cancelled}}
	case h.oneIn(2):
		h.f.Stop = HandedBack
	case h.f.Progress == notStarted:
		h.f.Stop = Moved
	}
	return End{Err: errors.New("stopped")}
}

func (h *history) runBuild() {
	f := &h.f
	f.Progress = []pb.CommandState{notStarted, pb.CommandState_COMMAND_STATE_UNKNOWN, pb.CommandState_COMMAND_STATE_STEP_SUCCEEDED}[h.IntN(3)]
	switch {
	case h.oneIn(10):
		f.Build.Outcome = &pb.Outcome{Kind: timedOut}
		return
	case h.oneIn(5):
		h.interruptBuild()
		return
	case f.Progress == notStarted:
		f.Build.Outcome = &pb.Outcome{Kind: failed}
		return
	case h.oneIn(2):
		f.Exit = &pb.Outcome{Kind: succeeded}
	default:
		f.Exit = &pb.Outcome{Kind: failed, ExitCode: h.Int32N(2), MemoryKill: pb.MemoryKill(h.IntN(3))}
	}
	if h.oneIn(5) {
		f.Exit.Output = strings.Repeat("x", longoutput.MaxInlineBytes+1)
	}
	f.Build.Outcome = proto.CloneOf(f.Exit)
	f.Flaws.HasLackedHistory = h.oneIn(10)
	f.Flaws.HasTooLongOutput = h.oneIn(10)
	f.Exit = JudgeExit(*f, f.Exit)
	switch {
	case h.oneIn(5):
		h.interruptBuild()
	case h.oneIn(10):
		f.Flaws.WorkspaceErr = jobfault.Failed("cannot read %s", secret)
	case h.oneIn(10):
		f.Flaws.WorkspaceErr = fmt.Errorf("send %s: no route to host", secret)
	}
}

func (h *history) interruptBuild() {
	h.f.Build = End{Err: errors.New("broken")}
	switch {
	case h.oneIn(2):
		h.f.Build = h.stopAttempt()
	case h.oneIn(3) && h.f.Exit == nil:
		h.f.Machine.Termination = &pb.Outcome{Kind: failed, ExitCode: 143}
	}
}

func (h *history) examineMachine() {
	m := &h.f.Machine
	m.IsDiskFull = h.oneIn(6)
	m.HasMadeRoom = m.IsDiskFull && h.oneIn(2)
	m.IsDiskBroken = h.oneIn(10)
	m.HasPromisedMemory = h.oneIn(2)
	m.IsShuttingDown = h.oneIn(10)
	m.LacksAccess = h.oneIn(10)
	if h.oneIn(6) {
		m.HealthErr = errors.New("the health command fails")
	}
	if h.oneIn(10) {
		m.LastRequest = errors.New("denied: " + secret)
	}
}

func (h *history) storeFiles() {
	f := &h.f
	build := JudgeBuild(*f)
	isRescue := f.Stop != NotStopped && f.Exit == nil && f.Progress != notStarted && h.oneIn(2)
	if !build.HasResult() && !isRescue {
		return
	}
	files := Files{IsRescue: isRescue, IsPacked: f.Progress != notStarted && !h.oneIn(5)}
	switch {
	case h.oneIn(5):
		files.Err = fmt.Errorf("store %s: no route to host", secret)
	case h.oneIn(5):
		files.Err = jobfault.Failed("%s is too large", secret)
		files.HasNoRoom = !files.IsPacked && h.oneIn(2)
		files.IsStored = files.IsPacked && h.oneIn(2) // only a part
	default:
		files.IsStored = files.IsPacked
	}
	if files.IsStored {
		files.Bundle = new("b1")
	}
	if files.IsPacked && h.oneIn(4) {
		files.Notes = []string{secret + " matched nothing"}
		files.Missing = []string{secret}
	}
	if isRescue {
		files.Stop = new(f.Build)
	} else if h.oneIn(4) {
		files.Stop = new(h.stopAttempt())
	}
	f.Files = files
}

func (h *history) endAttempt() {
	f := &h.f
	outcome, err := Judge(*f)
	switch {
	case err != nil:
		f.Err = err
		f.ErrKind = ErrKind(h.IntN(int(Killed) + 1))
	case h.oneIn(20):
		f.Err = errors.New("write log")
	case len(outcome.Output) > 0 && h.oneIn(3):
		f.Output.Err = errors.New("the log has no room")
	case len(outcome.Output) > 0:
		f.Output.Reference = "reference"
	}
	if f.Stop == NotStopped && h.oneIn(10) {
		h.stopAttempt()
	}
}
