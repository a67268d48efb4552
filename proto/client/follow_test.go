package client

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const settled = pb.JobState_JOB_STATE_SETTLED

// brokenLog serves a log in small pieces and fails at random. It sometimes starts before the
// requested offset, as a node that reads whole chunks may do.
func brokenLog(log []byte, rnd *rand.Rand, breaks *atomic.Int64) func(*pb.ReadLogRequest, pb.JobService_ReadLogServer) error {
	return func(r *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
		at := max(r.Offset-int64(rnd.IntN(3)), 0)
		for at < int64(len(log)) {
			if rnd.IntN(4) == 0 {
				breaks.Add(1)
				return noLeader
			}
			end := min(at+1+int64(rnd.IntN(40)), int64(len(log)))
			if err := s.Send(&pb.LogData{Attempt: 1, Offset: at, Data: log[at:end]}); err != nil {
				return err
			}
			at = end
		}
		return s.Send(&pb.LogData{Attempt: 1, Offset: at, Complete: true})
	}
}

func TestTailLosesAndRepeatsNothing(t *testing.T) {
	for seed := range uint64(4) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		log := make([]byte, 600)
		for i := range log {
			log[i] = byte('a' + i%26)
		}
		var breaks atomic.Int64
		read := brokenLog(log, rnd, &breaks)
		cl := newCluster(t, &fakeNode{readLog: read}, &fakeNode{readLog: read}).client(t, Options{RetryFor: 20 * time.Second})
		var got bytes.Buffer
		complete := false
		err := cl.Tail(t.Context(), &pb.ReadLogRequest{Job: 1, Follow: true}, func(d *pb.LogData) error {
			got.Write(d.Data)
			complete = d.Complete
			return nil
		})
		if err != nil || !complete || !bytes.Equal(got.Bytes(), log) {
			t.Fatalf("seed %d: %d of %d bytes, complete %v, equal %v after %d breaks: %v",
				seed, got.Len(), len(log), complete, bytes.Equal(got.Bytes(), log), breaks.Load(), err)
		}
	}
}

func TestTailRefusesAGap(t *testing.T) {
	a := &fakeNode{readLog: func(_ *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
		return s.Send(&pb.LogData{Attempt: 1, Offset: 10, Data: []byte("late")})
	}}
	err := newCluster(t, a).client(t, Options{}).Tail(t.Context(), &pb.ReadLogRequest{Job: 1}, func(*pb.LogData) error { return nil })
	if err == nil {
		t.Error("a log with a hole was taken as whole")
	}
}

// story is a Follower that records all job states and log data.
type story struct {
	states []pb.JobState
	log    bytes.Buffer
	seen   chan struct{} // signalled after each event; may be nil
}

func (s *story) Event(e *pb.JobEvent) error {
	s.states = append(s.states, e.Job.State)
	if s.seen != nil {
		s.seen <- struct{}{}
	}
	return nil
}

func (s *story) Log(d *pb.LogData) error { s.log.Write(d.Data); return nil }

// Follow goes from a lost attempt to the next, and ends with the last one's log.
func TestFollowOverTwoAttempts(t *testing.T) {
	lost := &pb.Attempt{Number: 1, Worker: "w1", Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_RESTARTED}}
	second := &pb.Attempt{Number: 2, Worker: "w2"}
	ended := &pb.Attempt{Number: 2, Worker: "w2", Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}}
	jobs := []*pb.Job{
		{Id: 1, State: pb.JobState_JOB_STATE_QUEUED},
		{Id: 1, State: pb.JobState_JOB_STATE_RUNNING, Attempts: []*pb.Attempt{{Number: 1, Worker: "w1"}}},
		{Id: 1, State: pb.JobState_JOB_STATE_RUNNING, Attempts: []*pb.Attempt{lost, second}},
		{Id: 1, State: settled, Attempts: []*pb.Attempt{lost, ended}, Outcome: ended.Outcome},
	}
	logs := map[uint32]string{1: "first ", 2: "second"}
	var told atomic.Int64
	got := story{seen: make(chan struct{}, len(jobs))}
	node := &fakeNode{
		// Each stream sends two changes and then fails.
		watch: func(_ *pb.WatchRequest, s pb.JobService_WatchServer) error {
			for range 2 {
				i := min(int(told.Add(1))-1, len(jobs)-1)
				if err := s.Send(&pb.JobEvent{Job: jobs[i]}); err != nil || i == len(jobs)-1 {
					return err
				}
				select { // a slow follower would miss a change
				case <-got.seen:
				case <-s.Context().Done():
				}
			}
			return noLeader
		},
		readLog: func(r *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
			return s.Send(&pb.LogData{Attempt: r.Attempt, Data: []byte(logs[r.Attempt]), Complete: true})
		},
	}
	job, err := newCluster(t, node).client(t, Options{RetryFor: 10 * time.Second}).Follow(t.Context(), &pb.WatchRequest{Id: 1}, &got)
	testenv.Must(t, err)
	if job.State != settled || got.log.String() != "first second" {
		t.Errorf("ended %v with log %q", job.State, got.log.String())
	}
	if n := len(got.states); n < 3 || got.states[0] != pb.JobState_JOB_STATE_QUEUED || got.states[n-1] != settled {
		t.Errorf("the states were %v", got.states)
	}
}

func TestFollowEndsWhenTheWatchIsRefused(t *testing.T) {
	a := &fakeNode{watch: func(*pb.WatchRequest, pb.JobService_WatchServer) error {
		return refusalStatus(codes.NotFound, reason.Expired)
	}}
	_, err := newCluster(t, a).client(t, Options{}).Follow(t.Context(), &pb.WatchRequest{Id: 1}, &story{})
	if err == nil {
		t.Error("following a job that is gone succeeded")
	}
}

// watchFinishedJob is a Watch handler that reports a job as already finished.
func watchFinishedJob(_ *pb.WatchRequest, s pb.JobService_WatchServer) error {
	ended := &pb.Attempt{Number: 1, Worker: "w1", Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}}
	return s.Send(&pb.JobEvent{Job: &pb.Job{Id: 1, State: settled, Attempts: []*pb.Attempt{ended}, Outcome: ended.Outcome}})
}

// slowStory is a story that pauses before it accepts log data. It also records why the log is
// incomplete.
type slowStory struct {
	story
	pause time.Duration
	why   string
}

func (s *slowStory) Log(d *pb.LogData) error {
	<-time.After(s.pause)
	s.why = d.IncompleteWhy
	return s.story.Log(d)
}

// A slow terminal gets the whole log of a job that ended long ago.
func TestFollowGivesASlowTakerTheWholeLog(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	const grace = time.Second
	node := &fakeNode{watch: watchFinishedJob, readLog: func(_ *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
		for i := range int64(3) {
			if err := s.Send(&pb.LogData{Attempt: 1, Offset: i, Data: []byte("x"), Complete: i == 2}); err != nil {
				return err
			}
		}
		return nil
	}}
	got := &slowStory{pause: grace + grace/2}
	_, err := newCluster(t, node).client(t, Options{}).followJob(t.Context(), &pb.WatchRequest{Id: 1}, got, func(*pb.Attempt) time.Duration { return grace })
	if err != nil || got.log.String() != "xxx" || got.why != "" {
		t.Errorf("got %q, %q, %v", got.log.String(), got.why, err)
	}
}

// If the rest of a log never arrives, the log ends with a message that says so.
func TestFollowTellsOfALogWithoutEnd(t *testing.T) {
	t.Parallel()
	node := &fakeNode{watch: watchFinishedJob, readLog: func(_ *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
		if err := s.Send(&pb.LogData{Attempt: 1, Data: []byte("begin")}); err != nil {
			return err
		}
		<-s.Context().Done()
		return s.Context().Err()
	}}
	got := &slowStory{}
	job, err := newCluster(t, node).client(t, Options{}).followJob(t.Context(), &pb.WatchRequest{Id: 1},
		got, func(*pb.Attempt) time.Duration { return 2 * time.Second })
	if err != nil || job.GetState() != settled || got.log.String() != "begin" || got.why == "" {
		t.Errorf("got %q, %q, %v, %v", got.log.String(), got.why, job, err)
	}
}

// An outage after the job has finished does not count as a silent log. It may last as long as the client
// retries.
func TestFollowWaitsOutAnOutage(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	const grace = 500 * time.Millisecond
	for _, c := range []struct {
		outage, retryFor time.Duration
		want             string
	}{{4 * grace, time.Minute, "begin, end"}, {time.Hour, 4 * grace, "begin"}} {
		var broke atomic.Pointer[time.Time]
		node := &fakeNode{watch: watchFinishedJob, readLog: func(r *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
			switch {
			case r.Offset == 0:
				broke.Store(new(time.Now()))
				return cmp.Or(s.Send(&pb.LogData{Attempt: 1, Data: []byte("begin")}), noLeader)
			case time.Since(*broke.Load()) < c.outage:
				return noLeader
			}
			return s.Send(&pb.LogData{Attempt: 1, Offset: r.Offset, Data: []byte(", end"), Complete: true})
		}}
		got := &slowStory{}
		job, err := newCluster(t, node).client(t, Options{RetryFor: c.retryFor}).followJob(t.Context(),
			&pb.WatchRequest{Id: 1}, got, func(*pb.Attempt) time.Duration { return grace })
		if err != nil || job.GetState() != settled || got.log.String() != c.want || (got.why == "") != (c.outage < c.retryFor) {
			t.Errorf("%+v: got %q, %q, %v", c, got.log.String(), got.why, err)
		}
	}
}

// A notice that the log is paused does not end it: the follower of a finished job gets its outcome, and
// learns that the log is incomplete.
func TestFollowIsNotHeldUpByNotes(t *testing.T) {
	t.Parallel()
	node := &fakeNode{watch: watchFinishedJob, readLog: func(_ *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
		for i := 0; ; i++ {
			if err := s.Send(&pb.LogData{Attempt: 1, Note: fmt.Sprintf("the log pauses since %d", i)}); err != nil {
				return err
			}
			select {
			case <-time.After(100 * time.Millisecond):
			case <-s.Context().Done():
				return s.Context().Err()
			}
		}
	}}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	got := &slowStory{}
	job, err := newCluster(t, node).client(t, Options{}).followJob(ctx, &pb.WatchRequest{Id: 1}, got, func(*pb.Attempt) time.Duration { return time.Second })
	if err != nil || job.GetState() != settled || !strings.Contains(got.why, "no more of it arrived") {
		t.Errorf("got %q, %v, %v", got.why, job, err)
	}
}

// Follow returns the job's outcome even if the log has expired.
func TestFollowAJobWhoseLogIsGone(t *testing.T) {
	t.Parallel()
	node := &fakeNode{watch: watchFinishedJob, readLog: func(*pb.ReadLogRequest, pb.JobService_ReadLogServer) error {
		return refusalStatus(codes.NotFound, reason.Expired)
	}}
	got := &slowStory{}
	job, err := newCluster(t, node).client(t, Options{}).Follow(t.Context(), &pb.WatchRequest{Id: 1}, got)
	if err != nil || job.GetOutcome().GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED || got.why == "" {
		t.Errorf("got %q, %v, %v", got.why, job, err)
	}
}

// stuck is a follower that blocks until it is released.
type stuck struct {
	story
	may <-chan struct{}
}

func (s *stuck) Event(e *pb.JobEvent) error {
	<-s.may
	return s.story.Event(e)
}

// While the Follower is blocked, Follow still reconnects to the next leader. Otherwise that leader
// would assume that the client has left.
func TestStuckFollowerKeepsItsWatch(t *testing.T) {
	came := make(chan struct{})
	var streams atomic.Int64
	node := &fakeNode{watch: func(_ *pb.WatchRequest, s pb.JobService_WatchServer) error {
		n := streams.Add(1)
		for range 3 {
			if err := s.Send(&pb.JobEvent{Job: &pb.Job{Id: 1, State: pb.JobState_JOB_STATE_QUEUED}}); err != nil {
				return err
			}
		}
		if n < 3 { // the leader has lost its leadership
			return noLeader
		}
		close(came)
		return s.Send(&pb.JobEvent{Job: &pb.Job{Id: 1, State: settled, Outcome: &pb.Outcome{}}})
	}}
	to := &stuck{may: came}
	job, err := newCluster(t, node).client(t, Options{RetryFor: 20 * time.Second}).Follow(t.Context(), &pb.WatchRequest{Id: 1, CancelOnDisconnect: true}, to)
	if err != nil || job.GetState() != settled || to.states[len(to.states)-1] != settled {
		t.Errorf("%v, %v, seen %v", job, err, to.states)
	}
}

func TestWarningAboutACutLogNamesTheLostWorker(t *testing.T) {
	for kind, want := range map[pb.OutcomeKind]string{
		pb.OutcomeKind_OUTCOME_WORKER_LOST: "its worker w1 was lost, and no more of it arrived",
		pb.OutcomeKind_OUTCOME_FAILED:      "no more of it arrived",
	} {
		f := &followState{attempt: 1, job: &pb.Job{Attempts: []*pb.Attempt{{Number: 1, Worker: "w1", Outcome: &pb.Outcome{Kind: kind}}}}}
		if got := f.explainMissingLog(errSilent, newReader(f)); !strings.HasPrefix(got, want) {
			t.Errorf("after %v: %q", kind, got)
		}
	}
}
