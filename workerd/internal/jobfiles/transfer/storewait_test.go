package transfer

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// failingCluster is a fake cluster whose uploads take as long to fail as those of a real client.
type failingCluster struct {
	Cluster
	// try returns the reason of the failure, or "" for success, and the bytes sent before it.
	try func() (why string, sent int64)
}

func (failingCluster) Close() error { return nil }

func (c failingCluster) UploadBundle(ctx context.Context, _ *pb.BeginUploadRequest, _ *bundle.Packed, progress func(sent, total int64)) (*pb.Bundle, error) {
	why, sent := c.try()
	if why == "" {
		return &pb.Bundle{Id: "stored"}, nil
	}
	if sent > 0 {
		progress(sent, 0)
	}
	refusal, err := status.New(codes.Unavailable, why).WithDetails(&errdetails.ErrorInfo{Reason: why, Domain: reason.Domain})
	if err = errors.Join(err, retry.Sleep(ctx, electionTimeout)); err != nil {
		return nil, err
	}
	return nil, refusal.Err()
}

func TestUploadGivesUpOnlyOnABrokenStore(t *testing.T) {
	for name, c := range map[string]struct {
		try     func(elapsed time.Duration) (why string, sent int64)
		givesUp bool
	}{
		"refused at once":   {func(time.Duration) (string, int64) { return reason.StoreBroken, 0 }, true},
		"sent in vain":      {func(time.Duration) (string, int64) { return reason.StoreBroken, 100 }, true},
		"slow progress":     {func(d time.Duration) (string, int64) { return reason.StoreBroken, int64(d) }, false},
		"no majority":       {func(time.Duration) (string, int64) { return reason.NoLeader, 0 }, false},
		"busy with uploads": {func(time.Duration) (string, int64) { return reason.Busy, 100 }, false},
		"refused, with an odd answer now and then": {func(d time.Duration) (string, int64) {
			if d%(2*time.Minute) > 100*time.Second {
				return reason.UnknownOutcome, 0
			}
			return reason.StoreBroken, 0
		}, true},
		"a short fault on each side of an outage": {func(d time.Duration) (string, int64) {
			if d < time.Minute || d > 58*time.Minute {
				return reason.StoreBroken, 0
			}
			return reason.NoLeader, 0
		}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			cluster := failingCluster{try: func() (string, int64) {
				if time.Since(begun) > time.Hour {
					return "", 0
				}
				return c.try(time.Since(begun))
			}}
			neverCounts := NewStallWatch(func() bool { return false }, hclog.NewNullLogger())
			m := NewManager(func(time.Duration) (Cluster, error) { return cluster, nil }, nil, neverCounts, nil)
			record, err := m.Begin(Grant{}).UploadArtifacts(t.Context(), new(bundle.Packed), io.Discard)
			_, gaveUp := errors.AsType[*outage.Error](err)
			if took := time.Since(begun); gaveUp != c.givesUp ||
				(gaveUp && (took < 4*time.Minute || took > 5*time.Minute)) || (!gaveUp && record.GetId() != "stored") {
				t.Errorf("%s: %v after %v", name, err, took)
			}
		})
	}
}
