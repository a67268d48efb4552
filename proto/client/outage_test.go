package client

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// told records the messages for the user.
type told struct {
	mu    sync.Mutex
	lines []string
}

func (o *told) add(line string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lines = append(o.lines, line)
}

func (o *told) count(part string) (n int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, line := range o.lines {
		n += strings.Count(line, part)
	}
	return n
}

// candidateStatus is the status of a node whose two peers are down.
func candidateStatus() (*pb.NodeStatus, error) {
	return &pb.NodeStatus{NodeId: "1", Name: "n1", State: "candidate", Term: 7, LastContactMs: 9000, Members: []*pb.Member{
		{NodeId: "1", Name: "n1", Suffrage: "voter"}, {NodeId: "2", Name: "n2", Suffrage: "voter"}, {NodeId: "3", Name: "n3", Suffrage: "voter"},
	}}, nil
}

// A client that follows a job promptly reports each node's view of a lost quorum, once, and later reports
// that the outage has ended.
func TestFollowersAreToldOfALostQuorumOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var toldAfter time.Duration
		var back atomic.Bool
		var lines told
		lost := time.Now()
		node := &fakeNode{
			watch: func(r *pb.WatchRequest, s pb.JobService_WatchServer) error {
				if back.Load() {
					return watchFinishedJob(r, s)
				}
				return noLeader
			},
			readLog: func(_ *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
				return s.Send(&pb.LogData{Attempt: 1, Complete: true})
			},
			status: func() (*pb.NodeStatus, error) {
				if lines.count("The nodes say") > 0 && time.Since(lost) > 7*time.Second {
					// Wait long enough for a duplicate notice to show up.
					back.Store(true)
					return &pb.NodeStatus{State: "leader"}, nil
				}
				return candidateStatus()
			},
		}
		cl := newMemoryCluster(t, node).client(t, Options{RetryFor: time.Minute, Notice: func(line string) {
			lines.add(line)
			if strings.Contains(line, "The nodes say") {
				toldAfter = time.Since(lost)
			}
		}})
		if _, err := cl.Follow(t.Context(), &pb.WatchRequest{Id: 1}, &story{}); err != nil {
			t.Fatal(err)
		}
		for part, want := range map[string]int{"node n1 is candidate": 1, "missing: n2": 1, "no leader at the moment": 1, "answers again": 1} {
			if n := lines.count(part); n != want {
				t.Errorf("%q was told %d times, want %d: %q", part, n, want, lines.lines)
			}
		}
		if toldAfter > 5*time.Second {
			t.Errorf("the user was told after %v, want at most 5s", toldAfter)
		}
	})
}

// A node without a leader repeatedly reports that a log is paused. The client shows that once, and does not
// wait for longer than its retry time.
func TestPauseDoesNotCountAsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const retryFor = 6 * time.Second
		node := &fakeNode{status: candidateStatus, readLog: func(r *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
			if err := s.Send(&pb.LogData{Attempt: 1, Offset: r.Offset, Note: "the log pauses"}); err != nil {
				return err
			}
			select {
			case <-time.After(time.Second):
			case <-s.Context().Done():
			}
			return noLeader
		}}
		notes, began := 0, time.Now()
		cl := newMemoryCluster(t, node).client(t, Options{RetryFor: retryFor, Notice: func(string) {}})
		err := cl.Tail(t.Context(), &pb.ReadLogRequest{Job: 1, Follow: true}, func(d *pb.LogData) error { notes++; return nil })
		took := time.Since(began)
		if _, down := errors.AsType[*UnavailableError](err); !down || notes != 1 || took < retryFor-time.Second || took > retryFor+3*time.Second {
			t.Errorf("%d notes, then after %v: %v", notes, took, err)
		}
	})
}

// A client that knows only some nodes learns from them that there is a leader: reopening a stream does not
// count as an outage.
func TestUnreachableLeaderCountsAsLeader(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	asked, lives := make(chan struct{}, 100), 0
	node := &fakeNode{
		readLog: func(r *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
			lives++
			if lives == 1 {
				return noLeader
			}
			for range 3 { // Three queries include the one that the first failure caused.
				<-asked
			}
			return s.Send(&pb.LogData{Attempt: 1, Complete: true})
		},
		status: func() (*pb.NodeStatus, error) {
			asked <- struct{}{}
			s, err := candidateStatus()
			s.State, s.LeaderName, s.LastContactMs = "follower", "n2", 20
			return s, err
		},
	}
	var lines told
	cl := newCluster(t, node).client(t, Options{RetryFor: time.Minute, Notice: lines.add})
	testenv.Must(t, cl.Tail(t.Context(), &pb.ReadLogRequest{Job: 1, Follow: true}, func(*pb.LogData) error { return nil }))
	if n := lines.count("does not answer"); n > 0 {
		t.Errorf("told of an outage: %q", lines.lines)
	}
}

// A client that starts following while no node is reachable reports the problem as quickly as other calls
// do.
func TestFollowingBeginsInAnOutage(t *testing.T) {
	t.Parallel()
	dead := &fakeNode{}
	c := newCluster(t, dead)
	dead.server.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var lines told
	cl := c.client(t, Options{RetryFor: time.Minute, Notice: func(line string) {
		lines.add(line)
		if strings.Contains(line, "The nodes say") {
			cancel()
		}
	}})
	err := cl.Tail(ctx, &pb.ReadLogRequest{Job: 1, Follow: true}, func(*pb.LogData) error { return nil })
	if lines.count("No node was reached") != 1 {
		t.Errorf("told %q, then %v", lines.lines, err)
	}
}

// The callback is never called concurrently.
func TestNoticesComeOneByOne(t *testing.T) {
	var inside atomic.Int32
	begun := make(chan struct{}, 2)
	n := &notices{tell: func(string) {
		if inside.Add(1) > 1 {
			t.Error("two lines at a time")
		}
		begun <- struct{}{}
		<-time.After(50 * time.Millisecond)
		inside.Add(-1)
	}}
	c := &Client{notices: n}
	n.outage.addWatchers(+1)
	n.outage.suspectNoLeader(0)
	n.outage.markReported()
	var first sync.WaitGroup
	first.Go(c.noteRecovery)
	<-begun
	n.reportRetry("a node went away")
	first.Wait()
}
