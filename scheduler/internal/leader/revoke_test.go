package leader

import (
	"crypto/sha256"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// createCapability makes a worker capability and returns its id.
func (c *cluster) createCapability(secret string) string {
	c.t.Helper()
	sum := sha256.Sum256([]byte(secret))
	return c.mustPropose(&pb.Command{Op: &pb.Command_CreateCapability{CreateCapability: &pb.CreateCapability{
		Capability:  &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{"p"}},
		TokenSha256: sum[:],
	}}}).ID
}

func (c *cluster) revoke(id string) {
	c.t.Helper()
	c.mustPropose(&pb.Command{Op: &pb.Command_RevokeCapability{RevokeCapability: &pb.RevokeCapability{Id: id}}})
}

// awaitRequeued waits until the job's first attempt has been revoked, and checks that it does not
// count as a failure.
func (c *cluster) awaitRequeued(id fsm.JobID) {
	c.t.Helper()
	c.awaitState(id, pb.JobState_JOB_STATE_QUEUED)
	j := c.job(id)
	if j.Failures != 0 || j.Attempts[0].Outcome.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_REVOKED {
		c.t.Errorf("job: %+v", j)
	}
}

// A revoked capability ends its sessions and leases at once; no attempt counts as
// failed, and the builds are stopped.
func TestRevocation(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	id := c.createCapability("one")
	revoked := c.connectBy(workerHello("revoked", 1), Caller{CapabilityID: id})
	other := c.connectBy(workerHello("other", 1), Caller{CapabilityID: c.createCapability("another")})
	first, second := c.submit(&pb.JobSpec{}), c.submit(&pb.JobSpec{})
	g := revoked.awaitGrant()
	kept := other.awaitGrant()
	if g.Job+kept.Job != uint64(first+second) {
		t.Fatalf("grants: %v, %v", g, kept)
	}
	c.revoke(id)
	c.leader.CapabilityRevoked(id) // the event does the same; repeating it is harmless
	if err := revoked.awaitEnd(); !isRefusal(err, reason.Unauthenticated) {
		t.Errorf("the session ended: %v", err)
	}
	if s := revoked.awaitStop(); s.Lease != g.Lease || s.Reason != pb.StopReason_STOP_FENCED {
		t.Errorf("stop: %v", s)
	}
	c.awaitRequeued(fsm.JobID(g.Job))
	other.finish(kept.Lease, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	if next := other.awaitGrant(); next.Job != g.Job || next.Attempt != 2 {
		t.Errorf("grant: %v", next)
	}
}

// Revoking a worker's capability ends its leases, even if the worker never connected to the current
// leader.
func TestRevocationOfDisconnectedWorker(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	id := c.createCapability("one")
	w := c.connectBy(workerHello("w", 1), Caller{CapabilityID: id})
	job := c.submit(&pb.JobSpec{})
	w.awaitGrant()
	c.stepDown()
	c.becomeLeader()
	c.awaitLoopRound()
	if got := c.job(job).State; got != pb.JobState_JOB_STATE_RUNNING {
		t.Fatalf("the job is %v after the election", got)
	}
	c.revoke(id)
	c.awaitRequeued(job)
}

// If a capability is revoked while there is no leader, the next leader revokes the leases and refuses
// the worker.
func TestRevocationBeforeElection(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	id := c.createCapability("one")
	w := c.connectBy(workerHello("w", 1), Caller{CapabilityID: id})
	job := c.submit(&pb.JobSpec{})
	g := w.awaitGrant()
	c.stepDown()
	c.revoke(id)
	c.becomeLeader()
	c.awaitRequeued(job)

	h := workerHello("w", 1)
	h.HighestLease, h.Running = g.Lease, []*pb.RunningAttempt{{Lease: g.Lease}}
	if err := c.dial(h, Caller{CapabilityID: id}).awaitEnd(); !isRefusal(err, reason.Unauthenticated) {
		t.Errorf("the worker came again with its revoked capability: %v", err)
	}
	w = c.connectBy(h, Caller{CapabilityID: c.createCapability("two")})
	if s := w.awaitStop(); s.Lease != g.Lease || s.Reason != pb.StopReason_STOP_FENCED {
		t.Errorf("stop: %v", s)
	}
	if next := w.awaitGrant(); next.Job != uint64(job) || next.Attempt != 2 {
		t.Errorf("grant: %v", next)
	}
	c.leader.CapabilityRevoked(id) // no effect: the worker now has another capability
	w.expectNothingSent()
}
