package api

import (
	"context"
	"fmt"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/gatewayjob"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

// awaitsGateway reports whether a job must not start, because its gateway or its client is away.
func (s *jobService) awaitsGateway(j *fsm.Job) bool {
	return leader.IsGatewayJob(j) && !s.claims.isWanted(j, time.Duration(s.Store.Now()-j.Submitted)*time.Millisecond)
}

// gatewayGrace returns how long the jobs of a pool wait for their gateway.
func (s *jobService) gatewayGrace(pool string) time.Duration {
	var leaseTTL time.Duration
	s.Store.View(func(st *fsm.State) {
		if p, ok := st.Pool(pool); ok {
			leaseTTL = s.LeaseTTL(p.Limits())
		}
	})
	return gatewayjob.Grace(leaseTTL)
}

// markGatewayAway starts the grace period of a gateway's job. It returns false for other jobs.
func (s *jobService) markGatewayAway(id fsm.JobID) bool {
	j, refusal := s.localJob(uint64(id))
	if refusal != nil || !leader.IsGatewayJob(j) {
		return false
	}
	s.absences.markAwayFor(id, s.gatewayGrace(j.Pool))
	return true
}

// submitWithClaim adopts an equal job that has lost its gateway, or else submits and claims a job.
func (s *jobService) submitWithClaim(ctx context.Context, req *pb.SubmitRequest) (*pb.SubmitReply, error) {
	caller := auth.From(ctx)
	adopted := s.claims.adoptJob(req.Claim, s.gatewayGrace(req.Pool), func(id fsm.JobID) *fsm.Job {
		j, err := s.findJobFor(uint64(id), caller.MayCancel)
		if err != nil || j.Client != caller.Client || j.Pool != req.Pool {
			return nil
		}
		return j
	})
	if adopted != 0 {
		s.markGatewayAway(adopted) // until the new holder watches it
		return &pb.SubmitReply{Seq: req.Seq, Job: uint64(adopted), Repeat: true, Claim: pb.ClaimResult_CLAIM_RESULT_GRANTED}, nil
	}
	reply, err := s.proposeSubmit(context.WithoutCancel(ctx), req) // the job needs its claim even if the gateway dies now
	if err != nil {
		return nil, err
	}
	if j, refusal := s.localJob(reply.Job); refusal == nil {
		reply.Claim = s.claims.claimSubmitted(j, req.Claim)
		s.markGatewayAway(j.ID)
	}
	return reply, nil
}

// renewClaims renews a gateway's claims, and lists the jobs that have other holders.
func (s *jobService) renewClaims(caller auth.Identity, claims []*pb.JobClaim) (*pb.ListJobsReply, error) {
	if err := checkMayCancelOnDisconnect(caller); err != nil {
		return nil, err
	}
	reply := &pb.ListJobsReply{}
	for _, c := range claims {
		// If the job is missing, the gateway learns that from its watch.
		if j, err := s.findJobFor(c.Job, caller.MayCancel); err == nil && !s.claims.renewClaim(j, c) {
			reply.LostClaims = append(reply.LostClaims, c)
		}
	}
	return reply, nil
}

// checkHolder refuses a cancellation by a holder that has lost the job. Otherwise nobody can adopt the
// job from now on, even if it has finished.
func (s *jobService) checkHolder(j *fsm.Job, holder uint64) error {
	if holder == 0 || s.claims.renewClaim(j, &pb.JobClaim{Holder: holder}) {
		return nil
	}
	return &fsm.Refusal{Kind: fsm.Conflict, Message: fmt.Sprintf("another gateway has taken over job %d", j.ID)}
}
