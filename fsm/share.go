package fsm

import "slices"

// chargeShare gives a job its fair start time, and moves its client's share forward by the job's
// expected cost, divided by the client's rate. The client's next job starts that much later.
func (s *State) chargeShare(j *Job, p *Pool, client *Client) {
	h := s.changeShare(p.Name, client.Name)
	j.FairStart = max(s.now, h.Next)
	j.Charge = int64(float64(s.estimateCost(j, p)) / client.In(p.Name).Rate)
	h.Next = min(j.FairStart+j.Charge, maxTime)
	if s.level >= RefundLevel {
		j.ChargedTo = h.Next + h.Returned
	}
}

// refundCharge refunds the part of a job's charge that is still in the future, if the job never
// ran. Time that the client has already waited is not refunded. So a client cannot make its other
// jobs start earlier by submitting and cancelling jobs.
func (s *State) refundCharge(j *Job) {
	if len(j.Attempts) > 0 || !s.isLearning(j.Pool) {
		return
	}
	h := s.changeShare(j.Pool, j.Client)
	if s.level < RefundLevel {
		h.Next = max(h.Next-j.Charge, 0)
		return
	}
	end := j.ChargedTo - h.Returned // where the job's charge now ends, or an earlier time
	back := max(min(j.Charge, end-s.now, h.Next-s.now), 0)
	if end != h.Next { // jobs were charged after this one, and their charges now end earlier
		h.Returned += back
	}
	h.Next -= back
	if h.Waiting == 1 { // no other job of the client waits, so only started jobs count
		h.Next = min(h.Next, max(h.Used, s.now))
	}
}

// markAllChargesUsed counts all charges from before RefundLevel as used. The state did not
// track then which jobs had started, and a cancelled job must not refund old charges.
func (s *State) markAllChargesUsed() {
	for _, h := range slices.Collect(s.shares.all()) {
		s.changeShare(h.Pool, h.Client).Used = h.Next
	}
}

// markChargeUsed counts the charge of a job that starts for the first time, unless
// markAllChargesUsed already has.
func (s *State) markChargeUsed(j *Job) {
	if len(j.Attempts) == 0 && j.ChargedTo > 0 {
		h := s.changeShare(j.Pool, j.Client)
		h.Used = min(max(h.Used, s.now)+j.Charge, maxTime)
	}
}

// correctCharge replaces a job's estimated charge with the time that its first attempt took. The
// client's next fair start time is corrected only if none of its jobs is waiting, because waiting
// jobs keep their places and new jobs must not overtake them. Pools that do not have both learning
// and stealing enabled keep OCluster's rule, which never corrects a charge.
func (s *State) correctCharge(j *Job, a *Attempt) {
	client, ok := s.Client(j.Client)
	isChargedFirstAttempt := len(j.Attempts) == 1 && j.ChargedTo != 0
	if !ok || !isChargedFirstAttempt {
		return
	}
	if s.level < CorrectChargeLevel || !s.measuresCacheWorth(j.Pool) {
		return
	}
	h := s.changeShare(j.Pool, j.Client)
	actual := int64(float64(min(a.Ended-a.Started, MaxDuration)) / client.In(j.Pool).Rate)
	h.Used = min(max(h.Used+actual-j.Charge, 0), maxTime)
	if h.Waiting == 0 {
		h.Next = min(h.Next, max(h.Used, s.now))
	}
}

// estimateCost returns a job's expected duration. It assumes a cache if a worker of the pool has
// one, or another waiting job will create it.
func (s *State) estimateCost(j *Job, p *Pool) int64 {
	cached, uncached := s.estimateWithKey(p, j.Client, j.Hint, &s.probe.cost)
	if j.Hint != "" && (s.hints.isKnown(p.Name, j.Hint) || s.hints.isPending(p.Name, j.Hint)) {
		return cached
	}
	return uncached
}

// dropShareIfOrphaned removes the share of a removed client once the client has no waiting or
// running jobs in the pool.
func (s *State) dropShareIfOrphaned(h *Share) {
	if h.Waiting > 0 || h.Running > 0 {
		return
	}
	if _, ok := s.Client(h.Client); !ok {
		s.shares.del(h)
	}
}
