package fsm

import (
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// Limits on the phases of an attempt.
const (
	maxPhases       = 12
	maxPhaseNameLen = 32
	maxPhaseMs      = 1 << 40 // 34 years
)

// Phases holds the durations of an attempt's phases, and its resource usage. It is a marshalled
// pb.Outcome in which only those fields are set. That takes a fifth of the memory of the decoded
// messages, and lets all successful attempts share one outcome.
type Phases string

// ValidPhases returns copies of the valid phases among the first maxPhases that were reported. A
// phase is valid if its name and duration are within the limits, and its name has only lowercase
// letters and spaces.
func ValidPhases(reported []*pb.Phase) (valid []*pb.Phase) {
	for _, p := range reported[:min(len(reported), maxPhases)] {
		name := p.GetName()
		ms := p.GetDurationMs()
		isNameValid := name != "" && len(name) <= maxPhaseNameLen && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz ") == ""
		if isNameValid && ms >= 0 && ms <= maxPhaseMs {
			valid = append(valid, &pb.Phase{Name: name, DurationMs: ms})
		}
	}
	return valid
}

// ValidUsage copies the known fields of a reported usage. It returns nil if none is positive.
func ValidUsage(reported *pb.Usage) *pb.Usage {
	memory := max(0, reported.GetPeakMemoryBytes())
	cpu := max(0, reported.GetCpuMs())
	if memory == 0 && cpu == 0 {
		return nil
	}
	return &pb.Usage{PeakMemoryBytes: memory, CpuMs: cpu}
}

// withinLevel returns a reported outcome without the parts that older members of the cluster would not store.
func (s *State) withinLevel(o *pb.Outcome) *pb.Outcome {
	if s.level < CheckoutLevel && o.GetLackedGitObject() {
		o = proto.CloneOf(o)
		o.LackedGitObject = false
	}
	if s.level < MoveLevel && o.GetServerWait() != nil {
		o = proto.CloneOf(o)
		o.ServerWait = nil
	}
	if s.level < PublicWaitLevel && o.GetServerWait().GetIsPublic() {
		o = proto.CloneOf(o)
		o.ServerWait.IsPublic = false
	}
	if s.level < CIRunLevel && hasFactsOfCIRun(o) {
		o = proto.CloneOf(o)
		o.ChangedSources = nil
		o.UnchangedCaches = nil
	}
	if s.level < StepChangesLevel && o.GetStepChanges() != nil {
		o = proto.CloneOf(o)
		o.StepChanges = nil
	}
	if s.level >= UsageLevel {
		return o
	}
	older := &pb.Outcome{Kind: o.GetKind(), ExitCode: o.GetExitCode(), Signal: o.GetSignal(), Message: o.GetMessage(), Output: o.GetOutput()}
	older.Command = o.GetCommand()
	older.MachineFault = o.GetMachineFault() // see endingOf
	if s.level >= PhasesLevel {
		older.Phases = o.GetPhases()
	}
	return older
}

func hasMeasurements(o *pb.Outcome) bool { return len(o.GetPhases()) > 0 || o.GetUsage() != nil }

func measurementsOf(o *pb.Outcome) Phases {
	if !hasMeasurements(o) {
		return ""
	}
	data, _ := proto.Marshal(&pb.Outcome{Phases: ValidPhases(o.GetPhases()), Usage: ValidUsage(o.GetUsage())}) // only invalid UTF-8 could fail
	return Phases(data)
}

// addTo returns an outcome with these measurements, and leaves o unchanged.
func (p Phases) addTo(o *pb.Outcome) *pb.Outcome {
	if p == "" || o == nil {
		return o
	}
	whole := new(pb.Outcome)
	_ = proto.Unmarshal([]byte(p), whole) // cannot fail: measurementsOf marshalled the data
	proto.Merge(whole, o)
	return whole
}

// Usage returns what the attempt's processes have used, or nil if that is unknown.
func (a *Attempt) Usage() *pb.Usage {
	var measured pb.Outcome
	_ = proto.Unmarshal([]byte(a.Phases), &measured) // cannot fail: measurementsOf marshalled the data
	return measured.GetUsage()
}

// withoutMeasurements returns an outcome from a snapshot without its phases and usage, which the
// state stores separately.
func withoutMeasurements(o *pb.Outcome) *pb.Outcome {
	if !hasMeasurements(o) {
		return o
	}
	return outcomeOf(o)
}

// WaitedMs returns how long the job waited before its last attempt, counted from the submit or from
// the end of the previous attempt.
func (j *Job) WaitedMs() int64 {
	since := j.Submitted
	switch n := len(j.Attempts); {
	case n == 0:
		return 0
	case n > 1:
		since = j.Attempts[n-2].Ended
	}
	return max(0, j.Last().Started-since)
}
