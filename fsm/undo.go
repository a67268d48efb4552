package fsm

import (
	"cmp"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// displacedLogRetention is how long nodes keep the logs that a restore has displaced, in ms.
const displacedLogRetention = 24 * 3600 * 1000

// KeepsDisplacedLogs reports whether the state was restored so recently that nodes must keep
// logs that it does not refer to.
func (s *State) KeepsDisplacedLogs() bool { return s.now < s.keepLogsUntil }

// MayBeBroughtBack reports whether a bundle came with a recent restore of another cluster's state. An
// operator copies the pieces of such bundles afterwards.
func (s *State) MayBeBroughtBack(b *Bundle) bool {
	return s.HasFormerCluster() && s.KeepsDisplacedLogs() && b.CreatedMs <= s.keepLogsUntil-displacedLogRetention
}

// markForeignAdmins marks the admin and backup capabilities of a restored state that come from
// another cluster. It leaves unmarked any that the replaced state has as its own.
func (s *State) markForeignAdmins(old *State, cluster string) {
	for _, c := range slices.Collect(s.caps.values()) {
		if !c.survivesRestore() {
			continue
		}
		marked := *c
		marked.fromCluster = cmp.Or(c.fromCluster, cluster)
		if own, known := old.CapabilityByHash(c.Token[:]); known && own.fromCluster == "" {
			marked.fromCluster = ""
		}
		s.caps.set(c.number, &marked)
	}
}

// maxUndoRecordBundles keeps a record of the snapshot well below maxRecord.
const maxUndoRecordBundles = 10_000

// UndoNeedsBundle reports whether nodes must keep the pieces of a bundle even if the state does not know it.
// A restore below UndoBundlesLevel has left no records, and so may need any.
func (s *State) UndoNeedsBundle(id string) bool {
	return (s.KeepsDisplacedLogs() && len(s.undo) == 0) || slices.ContainsFunc(s.undo, func(r *pb.UndoRecord) bool {
		_, isListed := slices.BinarySearch(r.Bundles, id)
		return isListed
	})
}

// recordUndoBundles lists the bundles of the state that s replaces, after those of earlier restores.
func (s *State) recordUndoBundles(old *State) {
	s.undo = slices.Clone(old.undo)
	if old.level < UndoBundlesLevel || (old.KeepsDisplacedLogs() && len(old.undo) == 0) {
		return
	}
	record := &pb.UndoRecord{UntilMs: s.keepLogsUntil}
	for b := range old.bundles.values() {
		if len(record.Bundles) == maxUndoRecordBundles {
			s.undo, record = append(s.undo, record), &pb.UndoRecord{UntilMs: s.keepLogsUntil}
		}
		record.Bundles = append(record.Bundles, b.Id)
	}
	s.undo = append(s.undo, record) // even if it is empty
}

func (s *State) expireUndoRecords() {
	for len(s.undo) > 0 && s.undo[0].UntilMs <= s.now {
		s.undo = s.undo[1:]
	}
}

// rewindUndo shortens the time for which nodes keep what a restore has displaced.
func (s *State) rewindUndo(t timeChange) {
	latest := t.to + displacedLogRetention
	s.keepLogsUntil, s.undo = min(s.keepLogsUntil, latest), slices.Clone(s.undo)
	for i, r := range s.undo {
		s.undo[i] = &pb.UndoRecord{UntilMs: min(r.UntilMs, latest), Bundles: r.Bundles}
	}
}

// addUndoRecord adds a list of the bundles that an undo needs.
func (b *builder) addUndoRecord(r *pb.UndoRecord) error {
	if !slices.IsSorted(r.GetBundles()) {
		return misplacedError("a bundle that an undo needs")
	}
	b.s.undo = append(b.s.undo, r)
	return nil
}
