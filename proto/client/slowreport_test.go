package client

import (
	"cmp"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// followerWithContact returns the status of a follower that last heard from its leader so long ago.
func followerWithContact(ago time.Duration) func() (*pb.NodeStatus, error) {
	return func() (*pb.NodeStatus, error) {
		return &pb.NodeStatus{State: "follower", LeaderName: "n2", LastContactMs: ago.Milliseconds()}, nil
	}
}

func neverReport(ctx context.Context) error { return retry.Sleep(ctx, time.Hour) }

func TestSlowReportIsRequestedOnce(t *testing.T) {
	for name, c := range map[string]struct {
		work    time.Duration
		answer  error
		status  func() (*pb.NodeStatus, error)
		isStale bool
	}{
		"longer than other reads may take": {work: 3 * time.Second},
		"longer than the retries":          {work: 4500 * time.Millisecond},
		"refused at the node's limit":      {work: 3600 * time.Millisecond, answer: refusalStatus(codes.FailedPrecondition, reason.Refused)},
		"through a follower":               {work: 3 * time.Second, status: followerWithContact(100 * time.Millisecond)},
		"stale, without a leader":          {work: 3 * time.Second, status: candidateStatus, isStale: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var requests atomic.Int64
			report := func(ctx context.Context) error {
				requests.Add(1)
				return cmp.Or(retry.Sleep(ctx, c.work), c.answer)
			}
			notice := func(line string) { t.Errorf("%s: the user is told %q", name, line) }
			cl := newMemoryCluster(t, &fakeNode{report: report, status: c.status}).client(t, Options{Notice: notice})
			_, err := cl.Jobs().ReportPool(t.Context(), &pb.ReportPoolRequest{Stale: c.isStale})
			if (err == nil) != (c.answer == nil) || Reason(err) != Reason(c.answer) || requests.Load() != 1 {
				t.Errorf("%s: got %v after %d requests, want %v after one", name, err, requests.Load(), c.answer)
			}
		})
	}
}

func TestSlowReportDoesNotDelayOtherNodes(t *testing.T) {
	frozen := func() (*pb.NodeStatus, error) {
		<-time.After(time.Minute)
		return &pb.NodeStatus{State: "leader"}, nil
	}
	for name, status := range map[string]func() (*pb.NodeStatus, error){
		"a frozen node":                 frozen,
		"a candidate":                   candidateStatus,
		"a follower of a silent leader": followerWithContact(1100 * time.Millisecond),
	} {
		synctest.Test(t, func(t *testing.T) {
			sound := &fakeNode{report: func(context.Context) error { return nil }}
			cl := newMemoryCluster(t, &fakeNode{report: neverReport, status: status}, sound).client(t, Options{RetryFor: DefaultRetryFor})
			began := time.Now()
			_, err := cl.Jobs().ReportPool(t.Context(), &pb.ReportPoolRequest{})
			if took := time.Since(began); err != nil || took > initialAnswerTimeout+time.Second {
				t.Errorf("%s: after %v, the error is %v", name, took, err)
			}
			<-time.After(time.Minute) // until the frozen node's handler has returned
		})
	}
}

func TestSlowReportEnds(t *testing.T) {
	for name, c := range map[string]struct {
		status func() (*pb.NodeStatus, error)
		within time.Duration
	}{
		"without a leader":       {candidateStatus, outcomeTimeout},
		"on a leader that hangs": {nil, initialAnswerTimeout + outcomeTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			cl := newMemoryCluster(t, &fakeNode{report: neverReport, status: c.status}).client(t, Options{RetryFor: DefaultRetryFor})
			began := time.Now()
			_, err := cl.Jobs().ReportPool(t.Context(), &pb.ReportPoolRequest{})
			if took := time.Since(began); err == nil || took > c.within {
				t.Errorf("%s: after %v, the error is %v", name, took, err)
			}
		})
	}
}
