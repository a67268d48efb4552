package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/internal/report"
)

const (
	defaultReportAge    = 7 * 24 * time.Hour
	maxReportAge        = 366 * 24 * time.Hour
	maxUTCOffsetMinutes = 14 * 60
	// reportTurnTimeout limits the wait for other reports, and reportTimeout the computation.
	// Together they are shorter than callTimeout.
	reportTurnTimeout = time.Second
	reportTimeout     = 3500 * time.Millisecond
)

// ReportPool summarizes the jobs of a pool that the caller may list. It reads a copy of the state, so
// commands do not wait for it.
func (s *jobService) ReportPool(ctx context.Context, req *pb.ReportPoolRequest) (*pb.PoolReport, error) {
	if req.MaxAgeMs < 0 || req.MaxAgeMs > maxReportAge.Milliseconds() {
		return nil, invalidError("the period of a report is out of range: choose one of at most 366 days")
	}
	if req.UtcOffsetMinutes < -maxUTCOffsetMinutes || req.UtcOffsetMinutes > maxUTCOffsetMinutes {
		return nil, invalidError("no time zone is %d minutes from UTC: the limit is %d", req.UtcOffsetMinutes, maxUTCOffsetMinutes)
	}
	pool, err := s.readPool(ctx, &pb.GetPoolRequest{Name: req.Pool, Stale: req.Stale})
	if err != nil {
		return nil, err
	}
	select {
	case s.reporting <- struct{}{}:
		defer func() { <-s.reporting }()
	case <-time.After(reportTurnTimeout):
		return nil, withReason(codes.Unavailable, reason.Busy, "the node is busy with other reports: try again in a moment")
	}
	if req.Stale {
		return s.computeReport(ctx, req, 0)
	}
	return s.computeReport(ctx, req, pool.Slots)
}

func (s *jobService) computeReport(ctx context.Context, req *pb.ReportPoolRequest, slots int64) (*pb.PoolReport, error) {
	id := auth.From(ctx)
	st := s.Store.Copy(nil)
	pool, ok := st.Pool(req.Pool)
	if !ok {
		return nil, noPool(req.Pool)
	}
	now := max(s.Store.Now(), st.Now())
	limited, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	r, err := report.Compute(limited, st, report.Request{
		Pool: pool, Since: now - cmp.Or(req.MaxAgeMs, defaultReportAge.Milliseconds()), Now: now, UTCOffsetMinutes: req.UtcOffsetMinutes,
		Sees: func(j *fsm.Job) bool { return id.SeesJob(st, j) }, WithShares: id.SeesShares(),
		SeesAll: id.Kind != auth.Submit, Slots: slots,
	})
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return nil, &fsm.Refusal{
			Kind: fsm.Refused,
			Message: fmt.Sprintf("the report on pool %s took longer than %v: choose a shorter period with --since",
				pool.Name, reportTimeout),
		}
	}
	if err != nil {
		return nil, err
	}
	if id.Kind == auth.Submit {
		r.OnlyClients = append([]string{id.Client}, id.SharedClients(st)...)
	}
	return r, nil
}
