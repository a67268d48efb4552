package api

import (
	"google.golang.org/grpc"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// ReadLog sends a log from any node that stores it. A node whose state may be too old,
// or that does not know the caller's capability or right yet, asks the leader.
func (s *jobService) ReadLog(req *pb.ReadLogRequest, stream grpc.ServerStreamingServer[pb.LogData]) error {
	ctx := stream.Context()
	id := auth.From(ctx)
	job, refusal := s.localJob(req.Job)
	if s.needsLeaderToRead(id, job, req) {
		name := pb.JobService_ReadLog_FullMethodName
		to, err := s.Forwarder.awaitLeader(ctx)
		if err != nil {
			return err
		}
		if !to.isLocal() {
			return s.Forwarder.proxyStream(stream, to, s.Forwarder.outgoingContext(ctx), name, methods()[name], req)
		}
		if id.Kind == auth.Unverified { // this node has just become the leader and can check the token itself
			if ctx, err = s.Guard.Confirm(ctx, name); err != nil {
				return err
			}
			id = auth.From(ctx)
		}
		if err := s.Store.Read(ctx, func(*fsm.State) {}); err != nil {
			return err
		}
		job, refusal = s.localJob(req.Job)
	}
	if refusal != nil {
		return refusal
	}
	if err := auth.AdmitReader(ctx, id, job); err != nil {
		return err
	}
	if id.Kind != auth.Node { // only nodes may set these
		req.Local = false
		req.PassedOn = false
	}
	if req.Stale {
		if err := stream.SendHeader(stalenessHeader(s.Store.Node().Status())); err != nil {
			return err
		}
	}
	return s.Logs.Read(ctx, req, stream.Send)
}

// needsLeaderToRead reports whether this node's state, which may lag behind, is not enough to answer
// a request for a log. job is nil if this node does not know the job.
func (s *jobService) needsLeaderToRead(id auth.Identity, job *fsm.Job, req *pb.ReadLogRequest) bool {
	switch {
	case id.Kind == auth.Node:
		return false
	case id.Kind == auth.Unverified, job == nil, !s.isVisible(id, job):
		return true
	case req.Stale && req.Attempt == 0: // the newest attempt that this node knows will do
		return false
	}
	return !isAttemptFixed(job, req.Attempt)
}

// isAttemptFixed reports whether this node's record of a job is enough to tell which attempt's log is
// meant, however far the node lags behind. A finished job gets no further attempts.
func isAttemptFixed(j *fsm.Job, attempt uint32) bool {
	_, known := j.Attempt(fsm.AttemptNo(attempt))
	return (known && attempt != 0) || j.State == pb.JobState_JOB_STATE_SETTLED
}
