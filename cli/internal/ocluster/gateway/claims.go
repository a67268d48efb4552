package gateway

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/weirbuild/weir/internal/protocol/gatewayjob"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

// errJobGone means that the cluster has cancelled a job, or given it to another gateway, while this
// gateway was away. The client still takes the job to be waiting, so a new job can replace it.
var errJobGone = errors.New("the job was cancelled while the gateway could not reach the cluster")

// renewalTimeout is how long one renewal may take. The next one has the builds that were added meanwhile.
const renewalTimeout = 10 * time.Second

// newClaim returns the claim for a new submission. Its numbers are odd, because 0 means "none".
func (g *Gateway) newClaim(of digest) *pb.JobClaim {
	return &pb.JobClaim{Holder: rand.Uint64() | 1, Fingerprint: binary.BigEndian.Uint64(of[:]) | 1, Gateway: g.bootID}
}

// renewClaims keeps telling the leader which jobs the account's clients still want, until ctx ends.
func (a *account) renewClaims(ctx context.Context) {
	for retry.Sleep(ctx, gatewayjob.RenewalInterval) == nil {
		var claims []*pb.JobClaim
		builds := map[uint64]*build{} // by holder
		for key := range a.builds.Range {
			b := key.(*build)
			if c := b.currentClaim(); c != nil {
				claims = append(claims, c)
				builds[c.Holder] = b
			}
		}
		if len(claims) == 0 {
			continue
		}
		renewing, cancel := context.WithTimeout(ctx, renewalTimeout)
		lost, _ := a.sendClaims(renewing, claims...) // each job's watch reports a lasting error
		cancel()
		for _, c := range lost {
			if b := builds[c.Holder]; b != nil {
				b.markGone()
			}
		}
	}
}

// sendClaims renews claims, and returns those whose jobs have other holders.
func (a *account) sendClaims(ctx context.Context, claims ...*pb.JobClaim) (lost []*pb.JobClaim, err error) {
	reply, err := a.client.Jobs().ListJobs(ctx, &pb.ListJobsRequest{Claims: claims})
	return reply.GetLostClaims(), err
}

// currentClaim returns the claim to renew, or nil if no client waits for the build.
func (b *build) currentClaim() *pb.JobClaim {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.holders == 0, b.err != nil, b.isAnnounced && isFinished(b.job):
		return nil
	case b.isAnnounced:
		return &pb.JobClaim{Job: b.id, Holder: b.claim.Holder}
	}
	return &pb.JobClaim{Job: b.id, Holder: b.claim.Holder, Fingerprint: b.claim.Fingerprint}
}

// markGone ends the wait for a job that has another holder.
func (b *build) markGone() {
	if !b.wasAnnounced() {
		b.setState(nil, errJobGone)
		b.unwatch()
	}
}

func (b *build) wasAnnounced() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.isAnnounced
}

// awaitStart returns nil once the client may be told that its job has started. The leader learns of
// that first, so that no other gateway adopts a job that a client follows.
func (b *build) awaitStart(ctx context.Context) error {
	if b.wasAnnounced() {
		return nil
	}
	j, err := b.waitUntil(ctx, func(j *pb.Job) bool { return j.State == pb.JobState_JOB_STATE_RUNNING && !j.CancelRequested })
	if err != nil {
		return err
	}
	lost, err := b.account.sendClaims(ctx, &pb.JobClaim{Job: b.id, Holder: b.claim.Holder})
	switch {
	case err != nil:
		return err
	case len(lost) > 0, isCancelled(j) && j.Outcome.Message == gatewayjob.AbandonedReason:
		return errJobGone
	case len(j.Attempts) == 0:
		return failureError(j)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isAnnounced = true
	return nil
}

func isCancelled(j *pb.Job) bool { return j.GetOutcome().GetKind() == pb.OutcomeKind_OUTCOME_CANCELLED }
