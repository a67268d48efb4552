package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/proto/pb"
)

func TestCallersDeadlineIsNotBlamedOnANode(t *testing.T) {
	var told []string
	cl := newCluster(t, &fakeNode{}).client(t, Options{Notice: func(line string) { told = append(told, line) }})
	ctx, cancel := context.WithTimeout(t.Context(), deadlineMargin)
	defer cancel()
	try := cl.tryFor(ctx, DefaultRetryFor)
	defer try.stop()
	for try.pauseForRetry(status.Error(codes.DeadlineExceeded, "context deadline exceeded")) {
	}
	if len(told) > 0 {
		t.Errorf("the user is told %q", told)
	}
}

func TestDefaultRetriesOutlastAnElection(t *testing.T) {
	for name, c := range map[string]struct {
		options            Options
		election, deadline time.Duration
		succeeds           bool
	}{
		"a slow election":         {election: 5 * time.Second, deadline: 7 * time.Second, succeeds: true},
		"an endless election":     {election: time.Hour, deadline: 10 * time.Second},
		"the caller's own period": {options: Options{RetryFor: DefaultRetryFor}, election: 5 * time.Second, deadline: 5 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			submit := func(*pb.SubmitRequest) (*pb.SubmitReply, error) {
				if time.Since(began) < c.election {
					return nil, noLeader
				}
				return &pb.SubmitReply{Job: 1}, nil
			}
			secondVoter := func() (*pb.NodeStatus, error) { return &pb.NodeStatus{NodeId: "2", State: "candidate"}, nil }
			twoOfThree := newMemoryCluster(t, &fakeNode{submit: submit, status: candidateStatus}, &fakeNode{submit: submit, status: secondVoter})
			_, err := twoOfThree.client(t, c.options).Submit(t.Context(), &pb.SubmitRequest{})
			if took := time.Since(began); (err == nil) != c.succeeds || took > c.deadline {
				t.Errorf("%s: after %v, the error is %v", name, took, err)
			}
		})
	}
}
