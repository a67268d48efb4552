package sendrule

import (
	"slices"
	"testing"
)

// The answers for real files are in cli/internal/worktree/upload/testdata/answers.txt.

func listAllFacts() (all []Facts) {
	for _, origin := range []Origin{NotWritten, Written, WrittenAsSource} {
		f := Facts{Origin: origin}
		switches := []*bool{
			&f.IsTracked, &f.IsInUntrackedRepository, &f.IsIgnored, &f.IsHeld, &f.IsIncluded, &f.IsAtJob, &f.IsInCI,
			&f.IsSwapFile, &f.IsCapability, &f.IsSecretFile, &f.IsPrivate,
		}
		for bits := range 1 << len(switches) {
			for i, isOn := range switches {
				*isOn = bits&(1<<i) != 0
			}
			all = append(all, f)
		}
	}
	return all
}

func TestDecideKeepsItsPromises(t *testing.T) {
	for _, f := range listAllFacts() {
		answer := Decide(f)
		isSent := answer.Action == Send
		isChosen := f.IsIncluded || (f.IsTracked && !(f.IsInCI && f.IsInUntrackedRepository))
		isKeptHere := f.IsIgnored || f.IsHeld || f.IsSwapFile
		isSentUnasked := isSent && !isChosen && !f.IsAtJob
		atDesk := f
		atDesk.IsInCI = false
		for promise, isBroken := range map[string]bool{
			"a chosen file is sent":                         isChosen && !isSent,
			"an ignored or held file stays, unless chosen":  isKeptHere && !isChosen && answer.Action != LeaveOut,
			"no other file is left out":                     !isKeptHere && answer.Action == LeaveOut,
			"no known secret is sent unasked":               isSentUnasked && (f.IsCapability || f.IsSecretFile),
			"no possible key is sent unasked":               isSentUnasked && f.IsPrivate && f.Origin != WrittenAsSource,
			"CI sends unasked only what weir has written":   isSentUnasked && f.IsInCI && f.Origin == NotWritten,
			"CI sends nothing that a desk would keep":       isSent && Decide(atDesk).Action != Send,
			"a running job gets the edits of its files":     f.IsAtJob && answer.Action == Doubtful,
			"every answer but Send has a reason":            isSent != (answer.Reason == ""),
			"Doubts has the reasons of doubts and no other": slices.Contains(Doubts, answer.Reason) != (answer.Action == Doubtful),
		} {
			if isBroken {
				t.Fatalf("%s, but %+v gives %+v", promise, f, answer)
			}
		}
	}
}
