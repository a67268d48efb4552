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

// Phases says where an attempt's time went. It is a marshalled pb.Outcome with nothing but phases, which
// takes a fifth of the messages' memory and lets successful attempts share their outcome.
type Phases string

// ValidPhases copies the first phases that are within the limits and named in lowercase letters and spaces.
func ValidPhases(reported []*pb.Phase) (valid []*pb.Phase) {
	for _, p := range reported[:min(len(reported), maxPhases)] {
		name, ms := p.GetName(), p.GetDurationMs()
		if name != "" && len(name) <= maxPhaseNameLen && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz ") == "" && ms >= 0 && ms <= maxPhaseMs {
			valid = append(valid, &pb.Phase{Name: name, DurationMs: ms})
		}
	}
	return valid
}

func phasesOf(o *pb.Outcome) Phases {
	if len(o.GetPhases()) == 0 {
		return ""
	}
	data, _ := proto.Marshal(&pb.Outcome{Phases: ValidPhases(o.GetPhases())}) // only invalid UTF-8 could fail
	return Phases(data)
}

// addTo returns an outcome with these phases, and leaves o unchanged.
func (p Phases) addTo(o *pb.Outcome) *pb.Outcome {
	if p == "" || o == nil {
		return o
	}
	whole := new(pb.Outcome)
	_ = proto.Unmarshal([]byte(p), whole) // phasesOf has marshalled it
	proto.Merge(whole, o)
	return whole
}

// withoutPhases returns a snapshot's outcome as the state stores it.
func withoutPhases(o *pb.Outcome) *pb.Outcome {
	if len(o.GetPhases()) == 0 {
		return o
	}
	return outcomeOf(o)
}

// WaitedMs returns how long the job waited for its last attempt, since the submit or the attempt before.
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
