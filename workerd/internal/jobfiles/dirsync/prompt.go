package dirsync

import (
	"cmp"
	"os"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// A shell's changes are written back whenever it is at its prompt. The worker calls FindChanges,
// then OfferChanges, and then NoteWriteBack with the client's answer. Only that answer updates the
// record, so whatever the user's tree has not accepted still counts as a change when the job ends.

// version tells one state of a changed name from another. The zero value stands for a removed name.
type version struct {
	fileType     tree.Type
	isExecutable bool
	digest       tree.Digest
	modified     int64 // the modification time, for a file that was only touched
}

// FindChanges returns what a running job has changed so far.
func (t *Tracker) FindChanges(root *os.Root, clockDir string) (*Changes, error) {
	scannedAt, err := filetimes.Now(clockDir)
	if err != nil {
		return nil, err
	}
	record := *t.Record
	trial := *t
	record.Departed = departures{}
	trial.Record = &record
	trial.offered = nil
	changes, err := trial.EndJob(root, clockDir)
	if err != nil {
		return nil, err
	}
	t.lastRules = trial.lastRules
	t.keepStamps(root, changes.files, scannedAt)
	t.attributeChanges(root, changes)
	return changes, nil
}

// keepStamps copies the stamps of unchanged files from a scan into the record, so that the next
// scan need not read them again. That helps with files that came with edits. It skips a file that
// the job could still change without changing its stamp.
func (t *Tracker) keepStamps(root *os.Root, scanned []tree.File, scannedAt int64) {
	disk := tree.NewCursor(root)
	defer disk.Close()
	for old, f := range tree.Pair(t.files, scanned) {
		isRecordedFile := old != nil && f != nil && f.Type != tree.Directory
		if !isRecordedFile || f.Stamp == old.Stamp || !f.HasSameContent(old) {
			continue
		}
		if stat, err := disk.Stat(f.Name); err == nil && stat.Stamp() == f.Stamp && stat.Changed < scannedAt {
			old.Stamp = f.Stamp
		}
	}
}

// listVersions returns the version of each name that would be written back.
func (c *Changes) listVersions() map[string]version {
	versions := map[string]version{}
	for _, name := range c.Removed {
		versions[name] = version{}
	}
	for _, e := range c.Written {
		f := tree.Find(c.files, e.Name)
		versions[e.Name] = version{fileType: f.Type, isExecutable: f.IsExecutable, digest: f.Digest}
	}
	for _, f := range c.details.Touched {
		versions[string(f.Name)] = version{fileType: tree.Regular, modified: f.TimeNs}
	}
	for _, name := range c.details.MadeDirs {
		versions[string(name)] = version{fileType: tree.Directory}
	}
	return versions
}

// HasUndeclinedChanges reports whether there is a change that the user's tree has not already declined.
func (t *Tracker) HasUndeclinedChanges(changes *Changes) bool {
	for name, now := range changes.listVersions() {
		if earlier, isDeclined := t.declined[name]; !isDeclined || now != earlier {
			return true
		}
	}
	return false
}

// withholdDeclinedFiles keeps the changes to regular files that the user's tree has not taken from
// arriving later. Links and directories are left out, since the tree refuses those for lasting reasons.
func (t *Tracker) withholdDeclinedFiles() {
	for name, declined := range t.declined {
		old := tree.Find(t.files, name)
		isRemovedFile := declined.fileType == tree.Absent && old != nil && old.Type == tree.Regular
		if change, ok := t.authorsByName[name]; ok && (declined.fileType == tree.Regular || isRemovedFile) {
			change.mayBeByGit = true
			change.isForOtherBranch = true
			t.authorsByName[name] = change
		}
	}
}

// OfferChanges notes that the client is about to get the result of FindChanges.
func (t *Tracker) OfferChanges(changes *Changes) { t.offered = changes }

// NoteWriteBack records the offered changes that the user's tree has accepted, as if they had been
// uploaded from there.
func (t *Tracker) NoteWriteBack(answer *pb.WrittenBack) {
	offered := t.offered
	if offered == nil {
		return
	}
	t.offered = nil
	t.declined = offered.listVersions()
	changed := map[string]tree.File{}
	for _, taken := range answer.Taken {
		name := string(taken.Name)
		delete(t.declined, name)
		delete(t.conflicts, name)
		changed[name] = describeTaken(tree.Find(offered.files, name), taken)
	}
	for name, declined := range t.declined {
		if declined.fileType == tree.Symlink {
			t.declinedLinks[name] = declined.digest
		}
	}
	t.patchRecord(changed)
}

// describeTaken returns the record of a name that the user's tree has got. scanned is nil if the job has removed it.
func describeTaken(scanned *tree.File, taken *pb.TakenChange) tree.File {
	if scanned == nil || len(taken.Digest) == 0 {
		return tree.File{Name: string(taken.Name)}
	}
	f := *scanned
	f.Time = taken.TimeNs
	f.Stamp = 0 // no stamp, since the job could change the file within the same tick of the clock
	f.Flags &^= touchedByLastCommand
	isOnlyTouched := f.Type == tree.Regular && f.Flags&byLastCommand == 0
	if isOnlyTouched {
		return f
	}
	f.Layer = editLayer
	f.Flags &= byCommand | hasOldTime
	// use the client's digest: the job may have changed the file between the scan and the packing
	copy(f.Digest[:], taken.Digest)
	return f
}

// markOfferedUncertain handles a job that ends before the client has answered an offer: the changes that the client has
// fetched at a prompt. The user's tree may have either version of the offered files. So the record gets a digest
// that matches no file, which makes each of them be written back once more.
func (t *Tracker) markOfferedUncertain() {
	if t.offered == nil {
		return
	}
	unconfirmed := map[string]tree.File{}
	for old, f := range tree.Diff(t.files, t.offered.files) {
		file := *cmp.Or(f, old)
		file.Stamp = 0
		if file.Type != tree.Directory {
			file.Digest = tree.Digest{}
		}
		if !tree.IsInGit(file.Name) && !t.authorsByName[file.Name].staysOnWorker() {
			unconfirmed[file.Name] = file
		}
	}
	t.offered = nil
	t.patchRecord(unconfirmed)
}
