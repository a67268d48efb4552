package client

import (
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// A worker that lost power may complete a log that is shorter than what it had sent. The job runs
// again, so following the log must not fail. If the caller chose an offset beyond the end, that is
// still an error.
func TestLogThatShrinksEnds(t *testing.T) {
	a := &fakeNode{readLog: func(r *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
		if r.Offset == 0 {
			if err := s.Send(&pb.LogData{Attempt: 1, Data: []byte("lost")}); err != nil {
				return err
			}
		}
		return refusalStatus(codes.InvalidArgument, reason.Invalid)
	}}
	cl, why := newCluster(t, a).client(t, Options{}), ""
	tail := func(offset int64) error {
		return cl.Tail(t.Context(), &pb.ReadLogRequest{Job: 1, Offset: offset, Follow: true}, func(d *pb.LogData) error {
			why = d.IncompleteWhy
			return nil
		})
	}
	if err := tail(0); err != nil || why != shrunk {
		t.Errorf("%q, %v", why, err)
	}
	if err := tail(9); Reason(err) != reason.Invalid {
		t.Errorf("beyond the end: %v", err)
	}
}
