package api

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/gatewayjob"
	"github.com/weirbuild/weir/proto/pb"
)

func TestClaimPassesOnlyIfLapsedAndUnannounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		claims, j := newJobClaimTable(func(fsm.JobID) bool { return false }), &fsm.Job{ID: 1}
		first, second := &pb.JobClaim{Holder: 1, Fingerprint: 7}, &pb.JobClaim{Holder: 2, Fingerprint: 7}
		checkAdoption := func(what string, by *pb.JobClaim, want fsm.JobID) {
			t.Helper()
			if got := claims.adoptJob(by, time.Minute, func(fsm.JobID) *fsm.Job { return j }); got != want {
				t.Errorf("%s: got job %d, want %d", what, got, want)
			}
		}
		claims.claimSubmitted(j, first)
		checkAdoption("a fresh claim", second, 0)
		if got := claims.claimSubmitted(j, second); got != pb.ClaimResult_CLAIM_RESULT_HELD_BY_OTHER {
			t.Errorf("the same request key from another holder: %v", got)
		}
		<-time.After(2 * gatewayjob.ClaimTTL)
		checkAdoption("another spec", &pb.JobClaim{Holder: 3, Fingerprint: 9}, 0)
		checkAdoption("a lapsed claim", second, 1)
		checkAdoption("a repeated submit", second, 1)
		if claims.renewClaim(j, first) {
			t.Error("the first holder still has the job")
		}
		claims.renewClaim(j, &pb.JobClaim{Holder: 2})
		claims.renewClaim(j, second) // a delayed renewal
		claims.noteLostWatch(1)
		checkAdoption("an announced job", first, 0)

		<-time.After(time.Hour)
		claims.claimSubmitted(&fsm.Job{ID: 2}, first)
		if len(claims.byJob) != 1 {
			t.Errorf("%d claims are kept", len(claims.byJob))
		}
	})
}

func TestClaimMustBeRenewedAfterLostAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		claims, by := newJobClaimTable(func(fsm.JobID) bool { return true }), &pb.JobClaim{Holder: 1}
		claims.renewClaim(&fsm.Job{ID: 1, Attempts: []fsm.Attempt{{No: 1}}}, by)
		lost := &fsm.Job{ID: 1, Attempts: []fsm.Attempt{{No: 1, Outcome: &pb.Outcome{}}}}
		if claims.isWanted(lost, 0) {
			t.Error("the job may start before a renewal")
		}
		claims.renewClaim(lost, by)
		if !claims.isWanted(lost, 0) {
			t.Error("the job may not start after a renewal")
		}
	})
}

func TestClaimWithoutWatchOrRenewalPassesToAnotherGateway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		claims, j := newJobClaimTable(func(fsm.JobID) bool { return false }), &fsm.Job{ID: 1}
		adopt := func(holder, gateway uint64) bool {
			return claims.adoptJob(&pb.JobClaim{Holder: holder, Fingerprint: 7, Gateway: gateway}, time.Minute, func(fsm.JobID) *fsm.Job { return j }) != 0
		}
		claims.claimSubmitted(j, &pb.JobClaim{Holder: 1, Fingerprint: 7, Gateway: 1})
		if same, other := adopt(2, 1), adopt(3, 2); same || !other {
			t.Errorf("adopted by the same gateway: %v, by another: %v", same, other)
		}
		claims.renewClaim(j, &pb.JobClaim{Holder: 3, Fingerprint: 7})
		if adopt(4, 1) {
			t.Error("adopted after a renewal")
		}
	})
}
