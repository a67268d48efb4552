package api

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

func TestAbsences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, here := newAbsences(nil), map[fsm.JobID]bool{}
		after := func(d time.Duration, want ...fsm.JobID) {
			t.Helper()
			<-time.After(d)
			over, _ := a.look(func(id fsm.JobID) bool { return here[id] })
			if slices.Sort(over); !slices.Equal(over, want) {
				t.Errorf("jobs %v end, want %v", over, want)
			}
		}
		a.begin(1)
		a.begin(2)
		after(keptFor - time.Second)
		here[1] = true
		after(time.Second, 2)
		here[1] = false
		after(keptFor, 2) // it was forgotten when its client came
		a.begin(1)
		after(keptFor-time.Second, 2)
		a.begin(1) // it came and left again
		after(keptFor-time.Second, 2)
		after(time.Second, 1, 2)

		a.end(1)
		a.beginFor(1, mayBeAway(&pb.WatchRequest{AwayMs: 45_000})) // it asked for more time
		after(45*time.Second-time.Second, 2)
		after(time.Second, 1, 2)
		if most := mayBeAway(&pb.WatchRequest{AwayMs: 1 << 31}); most != keptMost {
			t.Errorf("a client may be away for %v", most)
		}

		a.beginAll([]fsm.JobID{3}) // another term: nobody has come yet
		after(returnFor - time.Second)
		after(time.Second, 1, 2, 3)
		for id := range fsm.JobID(3) {
			a.end(id + 1)
		}
		if _, left := a.look(func(fsm.JobID) bool { return false }); left {
			t.Error("something is left")
		}
	})
}

func TestEndsWithClient(t *testing.T) {
	for _, with := range []bool{true, false} {
		spec := good()
		spec.CancelOnDisconnect, spec.Limits, spec.Git = with, &pb.Limits{Pids: 1}, &pb.GitContext{Url: "https://example.org/a"}
		text, err := marshal.Marshal(spec)
		if err != nil {
			t.Fatal(err)
		}
		if endsWithClient(text) != with {
			t.Errorf("a job with cancel_on_disconnect = %v is taken for another", with)
		}
		for n := range text { // of a newer program, say
			endsWithClient(text[:n])
		}
	}
}
