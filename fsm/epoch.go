package fsm

import (
	"math"

	"github.com/weirbuild/weir/proto/pb"
)

// msPerEpoch limits how fast workers can use up epochs. The epoch never exceeds the number of
// hours since 1970, so even a lying worker needs decades to exhaust them.
const msPerEpoch = 3600 * 1000

// bumpEpoch starts a new lease epoch after a restore from a backup. The epoch forms the high bits
// of a lease's number. Later leases then have higher numbers than all leases in the lost part of
// the log, and than c.Above, which is a lease that a worker reported.
func (s *State) bumpEpoch(c *pb.BumpEpoch) Result {
	next := s.epoch + 1
	if above := LeaseID(c.GetAbove()); above != 0 && s.level >= EpochLevel {
		lost, r := s.Lost(above)
		if !lost {
			return Result{Refusal: r, Repeat: r == nil}
		}
		next = above.epochNumber() + 1
	}
	s.epoch = next
	s.lastLease = 0
	s.skipJobs(c.GetSkipJobs())
	s.endWaitingAtMostOnce()
	return Result{}
}

func (s *State) skipJobs(n uint32) {
	s.lastJob += JobID(n)
	s.skipped += uint64(n)
}

// Lost reports whether a lease that a worker knows was granted in a lost part of the Raft log. It
// returns a refusal if the lease's number is too high to come from this cluster.
func (s *State) Lost(id LeaseID) (bool, *Refusal) {
	if s.wasGranted(id) {
		return false, nil
	}
	if max(s.epoch, id.epochNumber())+1 > uint64(s.now/msPerEpoch) {
		return false, refusal(Refused, "lease %d cannot come from this cluster: its number is too high", id)
	}
	return true, nil
}

func (id LeaseID) epochNumber() uint64 { return uint64(id >> leaseCounterBits) }

// wasGranted reports whether a lease with this or a higher number was granted.
func (s *State) wasGranted(id LeaseID) bool {
	return id <= LeaseID(s.epoch<<leaseCounterBits|s.lastLease)
}

func (s *State) nextLease() LeaseID {
	s.lastLease++
	return LeaseID(s.epoch<<leaseCounterBits | s.lastLease)
}

// noteBegun records the highest lease that each worker has started. This keeps a worker that
// returns with an old copy of its state directory from running such a lease again.
func (s *State) noteBegun(c *pb.NoteBegun) Result {
	for _, id := range c.GetLeases() {
		j, a, ok := s.Attempt(LeaseID(id))
		if !ok || a.Outcome != nil {
			continue
		}
		if w := s.changeWorker(j.Pool, a.Worker); w.Begun < a.Lease {
			w.Begun = a.Lease
		}
	}
	return Result{}
}

const (
	minSkippedJobs = 1_000_000
	// msPerSkippedJob assumes that a cluster gets no more than 100 jobs a second over long periods.
	msPerSkippedJob = 10
)

// JobsToSkip returns how many job ids to skip when the end of the Raft log has been lost, and the state
// is ageMs old. If a new job got the id of a lost job, a client waiting for the lost job would get the
// wrong result.
//
// The older the state, the more ids are skipped. A second recovery or restore from the same state
// therefore also skips the ids that were assigned after the first, although the state has no record of them.
func JobsToSkip(ageMs int64) uint32 {
	return uint32(min(minSkippedJobs+max(ageMs, 0)/msPerSkippedJob, math.MaxUint32))
}
