package journal

import (
	"cmp"
	"maps"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// maxSettled is how many settled leases are remembered individually. Older ones are covered by
// state.floor: every number up to the floor counts as seen.
const maxSettled = 4096

// state is the result of applying all records.
type state struct {
	floor    uint64
	highest  uint64
	open     map[uint64]Lease       // seen, no result yet
	results  map[uint64]*pb.Outcome // ended, not acknowledged
	logBytes map[uint64]int64       // the length of each result's log
	settled  map[uint64]struct{}    // acknowledged or fenced, and above the floor
}

func newState() *state {
	return &state{
		open:     map[uint64]Lease{},
		results:  map[uint64]*pb.Outcome{},
		logBytes: map[uint64]int64{},
		settled:  map[uint64]struct{}{},
	}
}

// applyRecord applies a record. Damage may have changed the order of records, so a record is
// ignored if its lease has already reached a later state.
func (s *state) applyRecord(r record) {
	s.highest = max(s.highest, r.lease)
	isAfterSettling := hasLease(s.settled, r.lease) && r.kind != kindFloor
	isAfterResult := hasLease(s.results, r.lease) && r.kind == kindSeen
	if isAfterSettling || isAfterResult {
		return
	}
	switch r.kind {
	case kindFloor:
		s.floor = max(s.floor, r.lease)
	case kindSeen:
		s.open[r.lease] = Lease{r.lease, r.job, r.attempt}
	case kindResult:
		delete(s.open, r.lease)
		s.results[r.lease] = r.outcome
		s.logBytes[r.lease] = r.logBytes
	case kindSettled:
		delete(s.open, r.lease)
		delete(s.results, r.lease)
		delete(s.logBytes, r.lease)
		s.settled[r.lease] = struct{}{}
		s.raiseFloor()
	}
}

// raiseFloor replaces the lower half of the settled leases with a higher floor once there
// are too many.
func (s *state) raiseFloor() {
	if len(s.settled) <= maxSettled {
		return
	}
	leases := slices.Sorted(maps.Keys(s.settled))
	for _, lease := range leases[:len(leases)/2] {
		s.floor = max(s.floor, lease)
		delete(s.settled, lease)
	}
}

func (s *state) hasSeen(lease uint64) bool {
	return lease <= s.floor || hasLease(s.open, lease) || hasLease(s.results, lease) || hasLease(s.settled, lease)
}

func hasLease[V any](m map[uint64]V, lease uint64) bool {
	_, ok := m[lease]
	return ok
}

// minimalRecords returns the shortest list of records with the same state.
func (s *state) minimalRecords() []record {
	all := []record{{kind: kindFloor, lease: s.floor}}
	for _, l := range s.open {
		all = append(all, record{kind: kindSeen, lease: l.Number, job: l.Job, attempt: l.Attempt})
	}
	for lease, outcome := range s.results {
		all = append(all, record{kind: kindResult, lease: lease, outcome: outcome, logBytes: s.logBytes[lease]})
	}
	for lease := range s.settled {
		all = append(all, record{kind: kindSettled, lease: lease})
	}
	slices.SortFunc(all[1:], func(a, b record) int { return cmp.Compare(a.lease, b.lease) })
	return all
}
