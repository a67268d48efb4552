package api

import (
	"sync"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/gatewayjob"
	"github.com/weirbuild/weir/proto/pb"
)

// A gateway submits jobs for OCluster's clients. Such a client submits a build again after it has lost its
// connection, and that looks like a new build. Claims keep it from running twice.
//
// Each submission to a gateway makes a claim on its job, under a random id: the holder. Equal submissions
// have the same fingerprint. The gateway renews the claim and watches the job. The claim lapses if the
// renewals stop or the watch ends, and the job then does not start. A new submission with the same
// fingerprint adopts such a job, unless the job is announced: its client has been told that it has started.

// jobClaimTable records which submission to a gateway holds each job; see docs/design/gateway.md. It is
// valid for one term.
type jobClaimTable struct {
	isWatched func(fsm.JobID) bool

	mu          sync.Mutex
	byJob       map[fsm.JobID]*claim
	unannounced map[uint64]map[fsm.JobID]struct{} // by fingerprint: jobs whose clients still wait for their start
	waived      map[fsm.JobID]bool                // jobs that may start without a gateway's claim
	prunedAt    time.Time
}

// claim is the leader's record of a pb.JobClaim.
type claim struct {
	holder       uint64
	fingerprint  uint64 // 0: the job is announced, so no other submission may adopt it
	submittedBy  uint64 // the id of the gateway, until the first renewal; then 0
	renewedAt    time.Time
	endedAttempt fsm.AttemptNo // the latest attempt that had ended at renewedAt
	hasLostWatch bool          // a watch of the job has ended; the claim has lapsed unless there is another
}

func newJobClaimTable(isWatched func(fsm.JobID) bool) *jobClaimTable {
	return &jobClaimTable{
		isWatched: isWatched, waived: map[fsm.JobID]bool{},
		byJob: map[fsm.JobID]*claim{}, unannounced: map[uint64]map[fsm.JobID]struct{}{},
	}
}

func (t *jobClaimTable) forgetAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.byJob)
	clear(t.waived)
	clear(t.unannounced)
}

// hasLapsed reports whether a claim's gateway has fallen silent or disconnected. mu is held.
func (t *jobClaimTable) hasLapsed(id fsm.JobID, c *claim) bool {
	return time.Since(c.renewedAt) > gatewayjob.ClaimTTL || (c.hasLostWatch && !t.isWatched(id))
}

// assignJob gives a job to a new holder. mu is held.
func (t *jobClaimTable) assignJob(j *fsm.Job, to *pb.JobClaim) {
	t.pruneClaims()
	t.markAnnounced(j.ID)
	t.byJob[j.ID] = &claim{
		holder: to.Holder, fingerprint: to.Fingerprint, submittedBy: to.Gateway, renewedAt: time.Now(), endedAttempt: lastEndedAttempt(j),
	}
	if to.Fingerprint != 0 {
		addToSet(t.unannounced, to.Fingerprint, j.ID)
	}
}

// markAnnounced keeps adoptJob from finding a job. mu is held.
func (t *jobClaimTable) markAnnounced(id fsm.JobID) {
	if c := t.byJob[id]; c != nil {
		removeFromSet(t.unannounced, c.fingerprint, id)
		c.fingerprint = 0
	}
}

// pruneClaims forgets, at most once a minute, the claims whose holders cannot return. mu is held.
func (t *jobClaimTable) pruneClaims() {
	if time.Since(t.prunedAt) < time.Minute {
		return
	}
	t.prunedAt = time.Now()
	for id, c := range t.byJob {
		if time.Since(c.renewedAt) > 2*gatewayjob.MaxGrace {
			t.markAnnounced(id)
			delete(t.byJob, id)
		}
	}
}

// renewClaim renews or makes a claim. It returns false if the job has another holder.
func (t *jobClaimTable) renewClaim(j *fsm.Job, by *pb.JobClaim) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.byJob[j.ID]
	if c == nil {
		t.assignJob(j, by)
		return true
	}
	if c.holder != by.Holder {
		return false
	}
	c.renewedAt = time.Now()
	c.endedAttempt = lastEndedAttempt(j)
	c.submittedBy = 0
	if by.Fingerprint == 0 { // This is never undone, because renewals may overtake each other.
		t.markAnnounced(j.ID)
	}
	return true
}

// claimSubmitted claims the job that a submit has made, or found by its request key.
func (t *jobClaimTable) claimSubmitted(j *fsm.Job, by *pb.JobClaim) pb.ClaimResult {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.byJob[j.ID]
	isOver := j.Outcome != nil || j.Cancel != nil
	switch {
	case c != nil && c.holder == by.Holder: // the holder has repeated its submit
	case t.isWatched(j.ID), c != nil && (isOver || !t.hasLapsed(j.ID, c)):
		return pb.ClaimResult_CLAIM_RESULT_HELD_BY_OTHER
	case isOver:
		return pb.ClaimResult_CLAIM_RESULT_UNSPECIFIED
	default:
		t.assignJob(j, by)
	}
	return pb.ClaimResult_CLAIM_RESULT_GRANTED
}

// adoptJob returns the job that the holder already has. Otherwise it gives the holder the oldest
// unannounced job with the same fingerprint whose claim has lapsed within grace, or returns 0. find
// returns a job, or nil if the holder may not have it.
func (t *jobClaimTable) adoptJob(by *pb.JobClaim, grace time.Duration, find func(fsm.JobID) *fsm.Job) fsm.JobID {
	t.mu.Lock()
	defer t.mu.Unlock()
	var oldest *fsm.Job
	for id := range t.unannounced[by.Fingerprint] {
		c := t.byJob[id]
		if c.holder == by.Holder && find(id) != nil {
			return id
		}
		// A gateway that dies just after its submit has no watch whose end would show that.
		isUnconfirmed := c.submittedBy != 0 && c.submittedBy != by.Gateway && !t.isWatched(id)
		isAbandoned := isUnconfirmed || t.hasLapsed(id, c)
		if !isAbandoned || time.Since(c.renewedAt) > grace {
			continue
		}
		if oldest != nil && oldest.ID < id {
			continue
		}
		if j := find(id); j != nil && canServeClient(j) {
			oldest = j
		}
	}
	if oldest == nil {
		return 0
	}
	t.assignJob(oldest, by)
	return oldest.ID
}

// canServeClient reports whether a job has the build's own result and its whole log, or may still get them.
func canServeClient(j *fsm.Job) bool {
	switch j.Outcome.GetKind() {
	case pb.OutcomeKind_OUTCOME_UNSPECIFIED:
		return j.Cancel == nil
	case pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED:
		return j.Last() != nil && j.Last().Log != nil
	}
	return false
}

func (t *jobClaimTable) noteLostWatch(id fsm.JobID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.byJob[id]; c != nil {
		c.hasLostWatch = true
	}
}

// waiveClaim lets a job start without a claim, after this node has ended its watch. The jobs of a removed
// client go on, although their gateway can no longer renew them.
func (t *jobClaimTable) waiveClaim(id fsm.JobID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waived[id] = true
}

// isWanted reports whether a gateway still wants a job of this age. After a lost attempt that needs a
// new renewal, because the attempt may have been lost together with the gateway.
func (t *jobClaimTable) isWanted(j *fsm.Job, age time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waived[j.ID] {
		return true
	}
	c := t.byJob[j.ID]
	if c == nil { // The job or the term is new, or the gateway's release makes no claims.
		return t.isWatched(j.ID) || (age < gatewayjob.ClaimTTL && len(j.Attempts) == 0)
	}
	return !t.hasLapsed(j.ID, c) && c.endedAttempt == lastEndedAttempt(j)
}

func lastEndedAttempt(j *fsm.Job) fsm.AttemptNo {
	switch last := j.Last(); {
	case last == nil:
		return 0
	case last.Outcome == nil:
		return last.No - 1
	default:
		return last.No
	}
}
