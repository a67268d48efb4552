package fsm

import (
	"cmp"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// orphanedLogRetention is how long nodes keep the build logs of a state that a restore has
// replaced, so that the restore can be undone. It is in ms.
const orphanedLogRetention = 24 * 3600 * 1000

// KeepsDisplacedLogs reports whether the state was restored so recently that nodes must keep build
// logs that the state does not refer to. Undoing the restore would need them.
func (s *State) KeepsDisplacedLogs() bool { return s.now < s.keepLogsUntil }

// MayBeBroughtBack reports whether a bundle came with a recent restore of another cluster's state.
// Its pieces may still arrive, because an operator copies them after the restore.
func (s *State) MayBeBroughtBack(b *Bundle) bool {
	return s.HasFormerCluster() && s.KeepsDisplacedLogs() && b.CreatedMs <= s.keepLogsUntil-orphanedLogRetention
}

// markForeignAdmins marks the admin and backup capabilities of a restored state that come from
// another cluster. A capability stays unmarked if the replaced state, old, has it as one of this
// cluster's own.
func (s *State) markForeignAdmins(old *State, cluster string) {
	for _, c := range slices.Collect(s.caps.all()) {
		if !c.survivesRestore() {
			continue
		}
		origin := cmp.Or(c.fromCluster, cluster)
		if own, known := old.CapabilityByHash(c.Token[:]); known && own.fromCluster == "" {
			origin = ""
		}
		s.caps.setOrigin(c, origin)
	}
}

// maxUndoRecordBundles limits the bundle ids in one undo record, so that its snapshot record stays
// well below maxRecord.
const maxUndoRecordBundles = 10_000

// UndoNeedsBundle reports whether undoing a recent restore would need a bundle. Nodes must then
// keep its pieces even if the state does not know the bundle. A restore below UndoBundlesLevel
// leaves no undo records, so its undo may need any bundle.
func (s *State) UndoNeedsBundle(id string) bool {
	return (s.KeepsDisplacedLogs() && len(s.undo) == 0) || slices.ContainsFunc(s.undo, func(r *pb.UndoRecord) bool {
		_, isListed := slices.BinarySearch(r.Bundles, id)
		return isListed
	})
}

// recordUndoBundles records the ids of the bundles in old, the state that s replaces, so that the
// restore can be undone. It keeps the records of earlier restores.
func (s *State) recordUndoBundles(old *State) {
	s.undo = slices.Clone(old.undo)
	if old.level < UndoBundlesLevel || (old.KeepsDisplacedLogs() && len(old.undo) == 0) {
		return
	}
	record := &pb.UndoRecord{UntilMs: s.keepLogsUntil}
	for b := range old.bundles.records.values() {
		if len(record.Bundles) == maxUndoRecordBundles {
			s.undo = append(s.undo, record)
			record = &pb.UndoRecord{UntilMs: s.keepLogsUntil}
		}
		record.Bundles = append(record.Bundles, b.Id)
	}
	// Append the record even if it is empty: without any record, UndoNeedsBundle keeps all bundles.
	s.undo = append(s.undo, record)
}

func (s *State) expireUndoRecords() {
	for len(s.undo) > 0 && s.undo[0].UntilMs <= s.now {
		s.undo = s.undo[1:]
	}
}

// rewindUndo is called when the time is set back. It limits how long nodes keep the logs and
// bundles of a replaced state to orphanedLogRetention from the new time.
func (s *State) rewindUndo(t timeChange) {
	latest := t.to + orphanedLogRetention
	s.keepLogsUntil = min(s.keepLogsUntil, latest)
	s.undo = slices.Clone(s.undo)
	for i, r := range s.undo {
		s.undo[i] = &pb.UndoRecord{UntilMs: min(r.UntilMs, latest), Bundles: r.Bundles}
	}
}

// addUndoRecord adds a list of the bundles that are needed to undo a restore.
func (b *builder) addUndoRecord(r *pb.UndoRecord) error {
	if !slices.IsSorted(r.GetBundles()) {
		return misplacedError("a bundle that an undo needs")
	}
	b.s.undo = append(b.s.undo, r)
	return nil
}
