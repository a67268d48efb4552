package api

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// Watch sends a job's state now and after each change, until the job finishes. While the job
// waits, changes of its place and of the reason are sent at most once a second, or with StateOnly
// never. The stream ends with no_leader when this node stops leading. With CancelOnDisconnect, the
// job is cancelled if the client disconnects and does not come back.
func (s *jobService) Watch(req *pb.WatchRequest, stream grpc.ServerStreamingServer[pb.JobEvent]) error {
	ctx, cancel, err := s.whileLeading(stream.Context())
	if err != nil {
		return err
	}
	defer cancel()
	if req.CancelOnDisconnect {
		if err := checkMayCancelOnDisconnect(auth.From(ctx)); err != nil {
			return err
		}
	}
	w := s.watches.watchJob(fsm.JobID(req.Id))
	err = s.streamJobEvents(ctx, w, req, stream)
	s.watches.forgetJob(w)
	switch {
	case err == nil || !w.keeps:
	case hasClientLeft(stream.Context()):
		s.claims.noteLostWatch(w.id)
		if !s.markGatewayAway(w.id) {
			s.absences.markAwayFor(w.id, disconnectGraceOf(req))
		}
	case stream.Context().Err() != nil:
		s.claims.waiveClaim(w.id)
	}
	return err
}

// streamJobEvents sends a job's state, and sends it again after each change, until the job has finished.
// Changes in quick succession may share one event. It checks the caller's right to see the job each time.
func (s *jobService) streamJobEvents(
	ctx context.Context,
	w *jobWatch,
	req *pb.WatchRequest,
	stream grpc.ServerStreamingServer[pb.JobEvent],
) error {
	if err := s.Store.Read(ctx, func(*fsm.State) {}); err != nil {
		return err
	}
	if job, refusal := s.localJob(uint64(w.id)); refusal == nil && job.Waiting() && !req.StateOnly {
		// Wait so that the first event can say why the job waits. If this fails, a later event says
		// it.
		_ = s.Leader.AwaitPlanner(ctx)
	}
	id := auth.From(ctx)
	for since := time.Now(); ; since = s.watches.lastRefresh() {
		job, refusal := s.localJob(uint64(w.id))
		if refusal != nil {
			return refusal
		}
		if err := auth.AdmitReader(ctx, id, job); err != nil {
			return err
		}
		if req.CancelOnDisconnect && !w.keeps {
			if _, err := s.findJobFor(uint64(w.id), id.MayCancel); err != nil {
				return err
			}
			s.watches.markKeepAlive(w)
		}
		now := jobView{job: job}
		if !req.StateOnly {
			s.watches.setWaiting(w, job.Pool, job.Waiting())
			now = s.seeJob(job, since)
		}
		if now != w.seen {
			isSameSpec := req.SpecOnce && w.seen.job != nil && bytes.Equal(w.seen.job.Spec, job.Spec)
			event := &pb.JobEvent{Job: s.showJob(id, job, !isSameSpec && !req.StateOnly), Ahead: now.ahead, Why: now.why, SameSpec: isSameSpec}
			if err := stream.Send(event); err != nil {
				return err
			}
			w.seen = now
		}
		if job.State == pb.JobState_JOB_STATE_SETTLED {
			return nil
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// jobView is the view of a job last sent to a watcher. Records of the state never change, so equal
// pointers mean equal jobs.
type jobView struct {
	job   *fsm.Job
	ahead uint64
	why   string
}

func (s *jobService) seeJob(job *fsm.Job, since time.Time) jobView {
	now := jobView{job: job}
	if job.Waiting() {
		if ahead, why, err := s.Leader.Why(job.ID, since); err == nil {
			now.ahead = uint64(ahead)
			now.why = why
		}
	}
	return now
}

// WatchSettled sends the jobs that finish from now on: those of the caller's client, or all if
// the caller belongs to no client. The stream's headers mark its beginning.
func (s *jobService) WatchSettled(_ *pb.WatchSettledRequest, stream grpc.ServerStreamingServer[pb.SettledJobs]) error {
	ctx, cancel, err := s.whileLeading(stream.Context())
	if err != nil {
		return err
	}
	defer cancel()
	w := s.watches.watchFinished(auth.From(ctx))
	defer s.watches.forgetFinished(w)
	if err := stream.SendHeader(metadata.MD{}); err != nil {
		return err
	}
	for {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		batch, err := w.takeFinished()
		if err != nil {
			return err
		}
		if err := stream.Send(batch); err != nil {
			return err
		}
	}
}

// whileLeading returns a context that also ends, with no_leader, when this node's leadership
// does.
func (s *jobService) whileLeading(ctx context.Context) (context.Context, context.CancelFunc, error) {
	term, ok := s.Store.Leading()
	if !ok {
		return nil, nil, raftnode.ErrNotLeader
	}
	ctx, end := context.WithCancelCause(ctx)
	stop := context.AfterFunc(term, func() {
		end(fmt.Errorf("node %s is no longer the leader: %w", s.Name, raftnode.ErrNotLeader))
	})
	return ctx, func() { stop(); end(errors.New("the watch is over")) }, nil
}
