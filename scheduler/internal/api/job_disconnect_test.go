package api

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

func TestAbsences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, here := newAbsences(nil), map[fsm.JobID]bool{}
		after := func(d time.Duration, want ...fsm.JobID) {
			t.Helper()
			<-time.After(d)
			over, _ := a.collectExpired(func(id fsm.JobID) bool { return here[id] })
			slices.Sort(over)
			if !slices.Equal(over, want) {
				t.Errorf("jobs %v end, want %v", over, want)
			}
		}
		a.markAway(1)
		a.markAway(2)
		after(defaultDisconnectGrace - time.Second)
		here[1] = true
		after(time.Second, 2)
		here[1] = false
		after(defaultDisconnectGrace, 2) // job 1 was forgotten when its client reconnected
		a.markAway(1)
		after(defaultDisconnectGrace-time.Second, 2)
		a.markAway(1) // the client reconnects and leaves again
		after(defaultDisconnectGrace-time.Second, 2)
		after(time.Second, 1, 2)

		a.forgetJob(1)
		// the client asks for a longer grace period
		a.markAwayFor(1, disconnectGraceOf(&pb.WatchRequest{AwayMs: 45_000}))
		after(45*time.Second-time.Second, 2)
		after(time.Second, 1, 2)
		if grace := disconnectGraceOf(&pb.WatchRequest{AwayMs: 1 << 31}); grace != maxDisconnectGrace {
			t.Errorf("a client may be away for %v", grace)
		}

		a.markAllAway([]fsm.JobID{3}) // a new term begins, and no client has connected yet
		after(reconnectTimeout - time.Second)
		after(time.Second, 1, 2, 3)
		for id := range fsm.JobID(3) {
			a.forgetJob(id + 1)
		}
		if _, left := a.collectExpired(func(fsm.JobID) bool { return false }); left {
			t.Error("something is left")
		}
	})
}

func TestNewTermKeepsLongerGrace(t *testing.T) {
	now := time.Unix(1, 0)
	a := newAbsences(func() time.Time { return now })
	a.markAwayFor(1, maxDisconnectGrace) // a watch ends before the new leader has listed the jobs
	a.markAllAway([]fsm.JobID{1, 2})
	now = now.Add(maxDisconnectGrace - time.Second)
	if over, _ := a.collectExpired(func(fsm.JobID) bool { return false }); !slices.Equal(over, []fsm.JobID{2}) {
		t.Errorf("jobs %v end, want only job 2", over)
	}
}

func TestEndsWithClient(t *testing.T) {
	for _, with := range []bool{true, false} {
		spec := validSpec()
		spec.CancelOnDisconnect, spec.Limits, spec.Git = with, &pb.Limits{Pids: 1}, &pb.GitContext{Url: "https://example.org/a"}
		text, err := marshal.Marshal(spec)
		testenv.Must(t, err)
		if leader.EndsWithClient(text) != with {
			t.Errorf("a job with cancel_on_disconnect = %v is taken for another", with)
		}
		for n := range text { // a spec that cannot be parsed must not cause a panic
			leader.EndsWithClient(text[:n])
		}
	}
}
