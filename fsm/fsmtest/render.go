package fsmtest

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// Render formats a result: one line for the answer, then one for each event.
func Render(r fsm.Result) string {
	var b strings.Builder
	b.WriteString(renderAnswer(r))
	b.WriteByte('\n')
	for _, e := range r.Events {
		fmt.Fprintf(&b, "  %s\n", RenderEvent(e))
	}
	return b.String()
}

func renderAnswer(r fsm.Result) string {
	var f fields
	if r.Refusal != nil {
		f.addWord("refused %s: %s", r.Refusal.Kind, r.Refusal.Message)
	} else {
		f.addWord("ok")
	}
	f.addNumber("job", uint64(r.Job))
	f.addNumber("lease", uint64(r.Lease))
	f.addNumber("attempt", uint64(r.Attempt))
	f.addText("worker", r.Worker)
	f.addText("id", r.ID)
	if r.Outcome != nil {
		f.addText("outcome", RenderOutcome(r.Outcome))
	}
	f.addFlag("recorded", r.Recorded)
	f.addFlag("repeat", r.Repeat)
	return f.String()
}

// RenderEvent shows an event in one line.
func RenderEvent(e fsm.Event) string {
	var f fields
	f.addWord("%s", e.Kind)
	f.addNumber("job", uint64(e.Job))
	f.addNumber("attempt", uint64(e.Attempt))
	f.addNumber("lease", uint64(e.Lease))
	f.addText("pool", e.Pool)
	f.addText("worker", e.Worker)
	f.addText("client", e.Client)
	f.addText("capability", e.Capability)
	if e.Outcome != pb.OutcomeKind_OUTCOME_UNSPECIFIED {
		f.addText("outcome", fsm.OutcomeName(e.Outcome))
	}
	f.addText("message", e.Message)
	return f.String()
}

// RenderOutcome formats an outcome: its name, then the fields that are set.
func RenderOutcome(o *pb.Outcome) string {
	var f fields
	f.addWord("%s", fsm.OutcomeName(o.GetKind()))
	f.addNumber("exit", uint64(o.GetExitCode()))
	f.addText("signal", o.GetSignal())
	f.addText("message", o.GetMessage())
	f.addText("output", o.GetOutput())
	if o.GetCommand() != 0 {
		f.addWord("command=%s", strings.ToLower(strings.TrimPrefix(o.GetCommand().String(), "COMMAND_STATE_")))
	}
	if o.GetMachineFault() != 0 {
		f.addWord("fault=%s", strings.ToLower(strings.TrimPrefix(o.GetMachineFault().String(), "MACHINE_FAULT_")))
	}
	return f.String()
}

// RenderJob shows a job in one line, and a line for each attempt.
func RenderJob(j *fsm.Job) string {
	var f fields
	f.addWord("job %d %s", j.ID, fsm.StateName(j.State))
	f.addText("pool", j.Pool)
	f.addText("client", j.Client)
	f.addText("key", j.RequestKey)
	f.addText("hint", j.Hint)
	f.addFlag("urgent", j.Urgent)
	f.addNumber("slots", uint64(j.Slots))
	f.addText("sealed", string(j.Sealed))
	for _, l := range j.Labels {
		f.addText("label", l.Name+"="+l.Value)
	}
	f.addWord("submitted=%d fair=%d charge=%d", j.Submitted, j.FairStart, j.Charge)
	f.addText("concurrency", j.Concurrency)
	f.addNumber("most", uint64(j.AtMost))
	f.addFlag("once", j.AtMostOnce)
	f.addNumber("priority", uint64(j.Priority))
	f.addNumber("wait-limit", uint64(j.WaitLimit))
	f.addNumber("not-before", uint64(j.NotBefore))
	f.addNumber("lease", uint64(j.Lease))
	f.addNumber("failures", uint64(j.Failures))
	if j.Cancel != nil {
		f.addWord("cancel=%q", j.Cancel.Reason)
	}
	if j.Outcome != nil {
		f.addWord("settled=%d", j.Settled)
		f.addText("outcome", RenderOutcome(j.Outcome))
	}
	var b strings.Builder
	b.WriteString(f.String())
	for i := range j.Attempts {
		fmt.Fprintf(&b, "\n  %s", renderAttempt(&j.Attempts[i]))
	}
	return b.String()
}

func renderAttempt(a *fsm.Attempt) string {
	var f fields
	f.addWord("attempt %d lease=%d worker=%s started=%d", a.No, a.Lease, a.Worker, a.Started)
	f.addFlag("cached", a.Cached)
	f.addNumber("renewal", uint64(a.RenewalTimeout))
	f.addFlag("held", a.Held)
	f.addFlag("never-started", a.NeverStarted)
	if r := a.Reservation; r != nil {
		f.addWord("slots=%d memory=%d", r.Slots, r.Memory)
	}
	if a.Outcome != nil {
		f.addWord("ended=%d", a.Ended)
		f.addText("outcome", RenderOutcome(a.Outcome))
	}
	if a.Late != nil {
		f.addText("late", RenderOutcome(a.Late))
	}
	if a.Log != nil {
		f.addWord("log=%d holders=%s", a.Log.GetBytes(), strings.Join(a.Log.GetHolders(), ","))
		f.addFlag("expired", a.Log.GetExpired())
	}
	return f.String()
}

// fields are the words of a line. Empty and zero values are left out.
type fields []string

func (f *fields) addWord(format string, args ...any) { *f = append(*f, fmt.Sprintf(format, args...)) }

func (f *fields) addText(name, value string) {
	if strings.ContainsAny(value, " \"") {
		f.addWord("%s=%q", name, value)
	} else if value != "" {
		f.addWord("%s=%s", name, value)
	}
}

func (f *fields) addNumber(name string, value uint64) {
	if value != 0 {
		f.addWord("%s=%d", name, value)
	}
}

func (f *fields) addFlag(name string, set bool) {
	if set {
		f.addWord("%s", name)
	}
}

func (f fields) String() string { return strings.Join(f, " ") }
