package stopcheck

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// stopFacts has a member for each letter: v votes, d is down, u is not ready, c catches up, n has no vote.
func stopFacts(letters string) StopFacts {
	f := StopFacts{Quorum: true, Statuses: map[string]*pb.NodeStatus{}, Logs: map[string]*pb.LogCounts{}}
	for i, letter := range letters {
		id := fmt.Sprint("n", i+1)
		m := &pb.Member{NodeId: id, Name: id, Suffrage: "voter", Health: "ok"}
		f.Members, f.Statuses[id], f.Logs[id] = append(f.Members, m), &pb.NodeStatus{Ready: letter != 'u'}, &pb.LogCounts{}
		switch letter {
		case 'd':
			delete(f.Statuses, id)
		case 'c':
			m.Health = "catching up"
		case 'n':
			m.Suffrage = "nonvoter"
		}
	}
	return f
}

func TestCheckStops(t *testing.T) {
	for _, c := range []struct {
		members, answers, reason string // of n1
		change                   func(*StopFacts)
	}{
		{"vvv", "yes yes yes", "", nil},
		{"v", "no", "needs three voters", nil},
		{"vvn", "no no yes", "needs 2 of its 2 votes, and would have 1", nil},
		{"vvd", "no no yes", "n3 does not answer", nil},
		{"vvu", "no no yes", "n3 is not ready", nil},
		{"vvc", "no no yes", "n3 does not keep up", nil},
		{"vvdn", "no no yes yes", "would have 1", nil},
		{"vvvvd", "yes yes yes yes yes", "", nil},
		{"vvvdd", "no no no yes yes", "needs 3 of its 5", nil},
		{"vvv", "no no no", "no quorum", func(f *StopFacts) { f.Quorum = false }},
		{"vvv", "no yes yes", "would not start again", func(f *StopFacts) { f.Statuses["n1"].Keys = &pb.NodeKeys{TlsRefusal: "another CA"} }},
		{"nvvv", "no yes yes yes", "build logs (2)", func(f *StopFacts) { f.Logs["n1"].OnlyCopies = 2 }},
		{"vvv", "no yes yes", "workers are away (1)", func(f *StopFacts) { f.Logs["n1"].OnlyUnfinished = 1 }},
		{"vvv", "yes yes yes", "", func(f *StopFacts) { f.Logs["n1"].BeingWritten = 9 }},
		{"vvd", "no no unknown", "n3 does not answer", func(f *StopFacts) { f.Logs = nil }},
		{"vvv", "unknown unknown unknown", "older release", func(f *StopFacts) { f.Logs = nil }},
		{"vvd", "no no yes", "n3 does not answer", func(f *StopFacts) { f.Logs, f.VotesOnly = nil, true }},
	} {
		f := stopFacts(c.members)
		if c.change != nil {
			c.change(&f)
		}
		checks := f.CheckStops()
		var answers []string
		for _, check := range checks {
			answers = append(answers, check.Answer)
		}
		reasons := strings.Join(checks[0].Reasons, "; ")
		if strings.Join(answers, " ") != c.answers || !strings.Contains(reasons, c.reason) || (reasons == "") != (c.reason == "") {
			t.Errorf("%s: %v (%s), want %s (%s)", c.members, answers, reasons, c.answers, c.reason)
		}
	}
}
