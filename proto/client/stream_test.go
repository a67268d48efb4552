package client

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// If a node falls silent in the middle of a log with its connections open, the log continues from another
// node before a keepalive would notice.
func TestTailLeavesASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		frozen := make(chan struct{})
		defer close(frozen)
		silent := &fakeNode{
			readLog: func(_ *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
				if err := s.Send(&pb.LogData{Attempt: 1, Data: []byte("one ")}); err != nil {
					return err
				}
				<-frozen
				return nil
			},
			status: func() (*pb.NodeStatus, error) { <-frozen; return nil, errors.New("late") },
		}
		next := &fakeNode{readLog: func(r *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
			return s.Send(&pb.LogData{Attempt: 1, Offset: r.Offset, Data: []byte("one two")[r.Offset:], Complete: true})
		}}
		var got bytes.Buffer
		cl, began := newMemoryCluster(t, silent, next).client(t, Options{}), time.Now()
		err := cl.Tail(t.Context(), &pb.ReadLogRequest{Job: 1, Follow: true}, func(d *pb.LogData) error {
			got.Write(d.Data)
			return nil
		})
		// The node's gRPC layer still answers the status probe with a ping, and quietTimeout counts
		// from that ping.
		if took := time.Since(began); err != nil || got.String() != "one two" || took > silenceTimeout+quietTimeout+time.Second {
			t.Errorf("read %q after %v: %v", got.String(), took, err)
		}
	})
}

// The client stays with a node that is silent only because it has nothing to send.
func TestTailStaysWithAQuietNode(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	asked := make(chan struct{}, 16)
	quiet := &fakeNode{
		readLog: func(r *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
			if r.Offset != 0 {
				t.Error("the log was opened again")
			}
			if err := s.Send(&pb.LogData{Attempt: 1, Data: []byte("one ")}); err != nil {
				return err
			}
			for range 2 { // The client asks for the status, gets it, and keeps the stream.
				<-asked
			}
			return s.Send(&pb.LogData{Attempt: 1, Offset: 4, Data: []byte("two"), Complete: true})
		},
		status: func() (*pb.NodeStatus, error) { asked <- struct{}{}; return &pb.NodeStatus{State: "leader"}, nil },
	}
	var got bytes.Buffer
	err := newCluster(t, quiet).client(t, Options{}).Tail(t.Context(), &pb.ReadLogRequest{Job: 1, Follow: true}, func(d *pb.LogData) error {
		got.Write(d.Data)
		return nil
	})
	if err != nil || got.String() != "one two" {
		t.Errorf("read %q: %v", got.String(), err)
	}
}

func TestQuietStreamsShareTheirProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const streams, rounds = 50, 10
		var probes atomic.Int64
		quiet := &fakeNode{
			watch: func(_ *pb.WatchRequest, s pb.JobService_WatchServer) error {
				if err := s.Send(&pb.JobEvent{Job: &pb.Job{}}); err != nil {
					return err
				}
				<-s.Context().Done()
				return nil
			},
			status: func() (*pb.NodeStatus, error) { probes.Add(1); return &pb.NodeStatus{State: "leader"}, nil },
		}
		cl := newMemoryCluster(t, quiet).client(t, Options{})
		var watches sync.WaitGroup
		for i := range streams { // They begin and end at different times, the first ones first.
			ctx, cancel := context.WithTimeout(t.Context(), rounds*silenceTimeout)
			defer cancel()
			watches.Go(func() {
				events := 0
				_ = cl.Watch(ctx, &pb.WatchRequest{Id: 1}, func(*pb.JobEvent) error { events++; return nil }) // until ctx ends
				if events != 1 {
					t.Errorf("stream %d was opened %d times", i, events)
				}
			})
			<-time.After(silenceTimeout / streams)
		}
		watches.Wait()
		if got := probes.Load(); got < rounds-1 || got > 2*rounds {
			t.Errorf("%d streams have made %d probes in %d rounds", streams, got, rounds)
		}
	})
}

// If a log is idle for longer than the retry time and its node then fails, the retry time starts at the
// failure.
func TestRetryForCountsFromTheFailure(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	lives := 0
	quiet := &fakeNode{
		readLog: func(r *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
			lives++
			switch lives {
			case 1:
				return noLeader
			case 2:
				<-time.After(servedThreshold + 100*time.Millisecond)
				return noLeader
			}
			return s.Send(&pb.LogData{Attempt: 1, Data: []byte("at last"), Complete: true})
		},
		status: func() (*pb.NodeStatus, error) { return &pb.NodeStatus{State: "leader"}, nil },
	}
	var got bytes.Buffer
	err := newCluster(t, quiet).client(t, Options{}).Tail(t.Context(), &pb.ReadLogRequest{Job: 1, Follow: true}, func(d *pb.LogData) error {
		got.Write(d.Data)
		return nil
	})
	if err != nil || got.String() != "at last" {
		t.Errorf("read %q: %v", got.String(), err)
	}
}
