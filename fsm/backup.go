package fsm

import (
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/logpack"
	"github.com/weirbuild/weir/proto/pb"
)

// A snapshot file is uploaded into the state in parts, one command each, and a final command
// replaces the state with it. So every node switches at the same log index, and an interrupted
// restore changes nothing.

// restoredMessage is the outcome message of attempts that were running when the snapshot was taken.
const restoredMessage = "the cluster was restored from a snapshot"

const (
	MaxUpload         = 1 << 30        // maximum packed size of a snapshot uploaded for a restore, in bytes
	uploadTimeout     = 10 * 60 * 1000 // ms after its last part at which an unfinished upload is dropped
	maxFormerClusters = 16             // how many ids of former clusters are remembered
)

// upload is a snapshot file that is being uploaded. It is immutable.
type upload struct {
	id    uint64
	at    int64 // when the last part arrived
	bytes int   // stored size of all parts
	parts []*pb.StagedPart
}

// stageSnapshot stores the next part of an upload.
func (s *State) stageSnapshot(c *pb.StageSnapshot) Result {
	if c.GetUpload() == 0 { // no upload has this id: it asks to drop the staged parts
		s.upload = nil
		return Result{}
	}
	u := &upload{id: c.GetUpload()}
	if c.GetPart() > 0 {
		if s.upload == nil || s.upload.id != u.id || uint64(len(s.upload.parts)) != c.GetPart() {
			return refuse(Refused,
				"restore a snapshot: part %d does not follow the parts that are here: "+
					"another restore has begun, or this one took too long; start it again", c.GetPart())
		}
		*u = *s.upload
	}
	part := &pb.StagedPart{Data: c.GetData(), Packed: c.GetPacked()}
	u.bytes += len(part.Data) + len(part.Packed)
	if u.bytes > MaxUpload || len(part.Data) > logpack.MaxBytes {
		return refuse(Full, "restore a snapshot: its state has more than %d bytes", MaxUpload)
	}
	u.at = s.now
	u.parts = append(slices.Clip(u.parts), part)
	s.upload = u
	return Result{}
}

// dropStaleUpload discards the upload of an interrupted restore.
func (s *State) dropStaleUpload() {
	if s.upload != nil && s.now-s.upload.at > uploadTimeout {
		s.upload = nil
	}
}

// stagedUpload returns the current upload, or an empty one.
func (s *State) stagedUpload() *upload {
	if s.upload == nil {
		return &upload{}
	}
	return s.upload
}

// Staged reports whether the state holds parts of the snapshot upload with this id.
func (s *State) Staged(id uint64) bool { return s.upload != nil && s.upload.id == id }

// newReader returns a reader over all parts.
func (u *upload) newReader() io.Reader {
	readers := make([]io.Reader, len(u.parts))
	for i, p := range u.parts {
		readers[i] = &partReader{part: p}
	}
	return io.MultiReader(readers...)
}

// partReader reads one part of an uploaded snapshot. It unpacks the part on the first Read.
type partReader struct {
	part *pb.StagedPart
	rest []byte
}

func (r *partReader) Read(p []byte) (int, error) {
	if r.part != nil {
		r.rest = r.part.GetData()
		if packed := r.part.GetPacked(); len(packed) > 0 {
			data, err := logpack.Unpack(nil, packed)
			if err != nil {
				return 0, err
			}
			r.rest = data
		}
		r.part = nil
	}
	if len(r.rest) == 0 {
		return 0, io.EOF
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// restoreSnapshot replaces the state with the snapshot that stageSnapshot has stored.
func (s *State) restoreSnapshot(c *pb.RestoreSnapshot) Result {
	if !s.Staged(c.GetUpload()) || uint64(len(s.upload.parts)) != c.GetParts() {
		return refuse(Refused,
			"restore a snapshot: not all of its parts are here: another restore has begun, or this one took too long; start it again")
	}
	next := New()
	if err := next.Restore(s.upload.newReader()); err != nil {
		return refuse(Invalid, "%v", err)
	}
	if next.level > s.level {
		return refuse(Refused, "the snapshot has feature level %d, and the cluster has agreed on %d: "+
			"upgrade all nodes, then try again", next.level, s.level)
	}
	if r := s.checkConcurrencyOverlap(next); r != nil {
		return Result{Refusal: r}
	}

	// Carry over what must outlast the restore. c.Cluster is empty if the snapshot is this cluster's own.
	if c.GetUndoable() {
		next.markForeignAdmins(s, clipText(c.GetCluster(), MaxValueLen))
		next.keepLogsUntil = max(s.now, next.now) + orphanedLogRetention
		next.recordUndoBundles(s)
	}
	next.inheritFrom(s, c.GetCluster() == "")
	next.skipJobs(c.GetSkipJobs())
	next.addFormerCluster(c.GetCluster())

	// Switch states in the middle of the batch, without losing the events of its earlier commands.
	next.batch = s.batch
	next.events = s.events
	next.batchEvents = s.batchEvents
	next.firstUnbatchedEvent = s.firstUnbatchedEvent
	*s = *next
	s.emitEvent(Event{Kind: StateRestored, Message: clipText(c.GetOrigin(), MaxReasonLen)})
	return Result{}
}

// checkConcurrencyOverlap refuses a restore that would forget a build holding a concurrency key,
// because another build with that key could then start while it still runs.
func (s *State) checkConcurrencyOverlap(next *State) *Refusal {
	check := func(j *Job, lease LeaseID) *Refusal {
		if _, _, known := next.Attempt(lease); known || j.Concurrency == "" {
			return nil
		}
		return refusal(Refused,
			"job %d may be running with concurrency key %s, and the snapshot does not have this attempt: "+
				"another job with the key could start beside it. "+
				"Wait until the job has ended, or cancel it (weir job cancel %[1]d), then restore again", j.ID, quote(j.Concurrency))
	}
	for r := range s.running.all() {
		if j, ok := s.jobs.get(r.id); ok {
			if refused := check(j, r.lease); refused != nil {
				return refused
			}
		}
	}
	for j, a := range s.Holds() {
		if refused := check(j, a.Lease); refused != nil {
			return refused
		}
	}
	return nil
}

// inheritFrom makes a restored state the successor of the one that it replaces. Time, ids and the
// feature level only move forward, and all running attempts and at-most-once jobs end.
func (s *State) inheritFrom(old *State, isOwnSnapshot bool) {
	s.now = max(s.now, old.now)
	s.timeEpoch = max(s.timeEpoch, old.timeEpoch)
	s.epoch = max(s.epoch, old.epoch) + 1
	s.lastLease = 0
	s.caps.last = max(s.caps.last, old.caps.last)
	if old.lastJob > s.lastJob {
		s.lastJob = old.lastJob
		s.skipped = old.skipped
	}
	s.setFeatureLevel(&pb.SetFeatureLevel{Level: old.level})
	s.upload = nil
	if old.webURL != "" {
		s.webURL = old.webURL
	}
	if old.lastBackup != nil {
		s.lastBackup = old.lastBackup
	}
	for _, id := range old.formerClusters {
		s.addFormerCluster(id)
	}
	s.filesBudget = old.filesBudget // it describes the members, which a restore does not change
	s.keepAutopilot(old)
	s.audit.keepContinuation(&old.audit)
	s.keepCapabilities(old, isOwnSnapshot)
	s.keepIssuers(old)
	s.keepDates(old)
	for _, r := range slices.Collect(s.running.all()) {
		j, _ := s.jobs.get(r.id)
		s.endAttempt(j, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_LOST, Message: restoredMessage})
	}
	s.endWaitingAtMostOnce()
}

// keepCapabilities carries capabilities from the old state into a restored state. Admin and backup
// capabilities stay valid. Revoked capabilities stay revoked, unless they were revoked because
// their client or pool was removed.
//
// Restoring this cluster's own snapshot undoes an earlier restore from another cluster. The admin
// capabilities of that other cluster then stay valid only if the snapshot also has capabilities
// from that cluster.
func (s *State) keepCapabilities(old *State, isOwnSnapshot bool) {
	related := []string{""} // the clusters that the snapshot has capabilities from; "": this one
	for c := range s.caps.all() {
		if !slices.Contains(related, c.fromCluster) {
			related = append(related, c.fromCluster)
		}
	}
	for c := range old.caps.all() {
		own, known := s.CapabilityByHash(c.Token[:])
		isNewlyRevoked := known && own.Revoked == 0 && c.Revoked != 0
		isOfRelatedCluster := !isOwnSnapshot || slices.Contains(related, c.fromCluster)
		switch {
		case isNewlyRevoked && old.checkReferences(c) == nil:
			s.markRevoked(own)
		case !known && c.survivesRestore() && isOfRelatedCluster:
			kept := *c
			if _, taken := s.caps.get(kept.number); taken {
				s.caps.assignNumber(&kept)
			}
			s.caps.add(&kept)
		}
	}
}

// addFormerCluster remembers the id of a cluster whose snapshot was restored here. Its workers now
// belong to this cluster.
func (s *State) addFormerCluster(id string) {
	if id == "" || s.FormerCluster(id) {
		return
	}
	s.formerClusters = append(slices.Clip(s.formerClusters), clipText(id, MaxValueLen))
	if n := len(s.formerClusters); n > maxFormerClusters {
		s.formerClusters = s.formerClusters[n-maxFormerClusters:]
	}
}

// FormerCluster reports whether the state of the cluster with this id was restored here.
func (s *State) FormerCluster(id string) bool { return slices.Contains(s.formerClusters, id) }

// HasFormerCluster reports whether the state of any other cluster was restored here.
func (s *State) HasFormerCluster() bool { return len(s.formerClusters) > 0 }

// noteBackup records when and where the state was last backed up.
func (s *State) noteBackup(c *pb.Backup) Result {
	isTimeValid := c.GetSavedMs() > 0 && c.GetSavedMs() <= maxTime
	isIntervalValid := c.GetEveryMs() >= 0 && c.GetEveryMs() <= MaxDuration
	if !isTimeValid || !isIntervalValid || len(c.GetTo()) > MaxReasonLen {
		return refuse(Invalid, "note a backup: a number or size is out of range")
	}
	if c.GetSavedMs() <= s.lastBackup.GetSavedMs() {
		return Result{Repeat: true}
	}
	s.lastBackup = c
	return Result{}
}

// rewindBackups is called when the cluster's time is set back. It adjusts the times of the undo
// records, the last backup and an upload in progress.
func (s *State) rewindBackups(t timeChange) {
	s.rewindUndo(t)
	if s.lastBackup.GetSavedMs() > t.to {
		s.lastBackup = proto.CloneOf(s.lastBackup)
		s.lastBackup.SavedMs = t.to
	}
	if s.upload != nil {
		u := *s.upload
		t.clampToNow(&u.at)
		s.upload = &u
	}
}

// LastBackup returns the newest snapshot file that was stored as a backup, or nil.
func (s *State) LastBackup() *pb.Backup { return s.lastBackup }

// BeforeRestore reports whether a lease was granted before the state was last restored from a
// backup.
func (s *State) BeforeRestore(id LeaseID) bool { return id.epochNumber() < s.epoch }

// addStagedPart adds a part of an upload that was in progress when the snapshot was taken.
func (b *builder) addStagedPart(p *pb.StagedPart) error {
	if b.s.upload == nil {
		return misplacedError("a staged part")
	}
	b.s.upload.bytes += len(p.GetData()) + len(p.GetPacked())
	b.s.upload.parts = append(b.s.upload.parts, p)
	return nil
}
