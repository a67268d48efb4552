package dirsync

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// An edit from the client arrives while the job runs. The job can change any path at any moment, so
// each file is prepared out of the job's reach, and then renamed into a directory that was opened
// without following links. The record is updated with the edit, so EndJob reports only the job's
// own work as changes.
//
// An edit replaces a file only if the job has not changed it, that is, if it is still as recorded. Otherwise the
// edit is refused for that name, and the refusal carries the job's version. The client backs that version up,
// and sends the file again with the version's id in Edit.IsCopied, which allows the replacement. So the user's
// save wins.
//
// An edit has either files or .git (Edit.IsGit). One of .git overwrites the job's changes there, but is refused
// as a whole if it would undo the job's commit or checkout (followHeads).

// editLayer is the layer of a file that has come with an edit. No later upload has that layer.
const editLayer = noLayer - 1

// maxOfferedBytes limits the total size of the job's conflicting file versions that one receipt
// carries back to the client.
const maxOfferedBytes = 64 << 20

// These errors say why an edit is refused.
var (
	// The user sees the text of errChangedByJob only if the refusal cannot carry the job's version.
	errChangedByJob = errors.New("the command has made a directory of that name, or a file too large to copy; move that away there")
	errLostParent   = errors.New("the command has moved or deleted its directory; make that again there, or delete your file")
	errHasOutputs   = errors.New("the command has files of its own in that directory; delete them there")
	errMovedHead    = errors.New("the command has moved HEAD")
)

// editor applies one edit.
type editor struct {
	*Tracker
	*staging
	edit    *layers.Edit
	root    *os.Root
	disk    *tree.Cursor
	changed map[string]tree.File // the changes to apply to the record
	refused []*pb.RefusedEdit

	offeredBytes int64
}

// newEditor returns an editor without an edit. The caller must close its disk.
func (t *Tracker) newEditor(root *os.Root, scratchDir string, owner *bundle.Owner) *editor {
	return &editor{
		Tracker: t, staging: &staging{dir: scratchDir, owner: owner}, root: root, disk: tree.NewCursor(root),
		changed: map[string]tree.File{},
	}
}

// ApplyEdit changes the directory between BeginJob and EndJob, and returns the names that it has left alone.
// scratchDir is empty, on the same disk, and out of the job's reach. owner may be nil.
func (t *Tracker) ApplyEdit(
	ctx context.Context,
	root *os.Root,
	edit *layers.Edit,
	scratchDir string,
	owner *bundle.Owner,
) ([]*pb.RefusedEdit, error) {
	e := t.newEditor(root, scratchDir, owner)
	e.edit = edit
	defer e.disk.Close()
	if err := e.checkNewNames(); err != nil {
		return nil, err
	}
	if err := e.stageFiles(ctx, edit); err != nil {
		return nil, err
	}
	if edit.IsGit {
		if err := e.followHeads(); err != nil {
			return nil, err
		}
	}
	times, now, err := e.chooseTimes(ctx)
	if err != nil {
		return nil, err
	}
	if !edit.IsGit && e.hasStash(e.disk) && e.repeatsJobsChange() {
		e.hasOutdatedStash = true
	}
	for _, name := range slices.Backward(edit.Removed) { // in reverse, so that a directory comes after its files
		e.noteRefusal(name, e.removeName(name))
	}
	for i := range edit.Written {
		f := &edit.Written[i]
		e.noteRefusal(f.Name, e.writeName(f, times[f.Time]))
	}
	for _, f := range edit.Touched {
		e.noteRefusal(f.Name, e.touchFile(f, times[f.Time]))
	}
	e.patchRecord(e.changed)
	if edit.IsGit {
		e.refreshRepositories()
	} else {
		e.noteChangedInputs(e.files)
	}
	hasNewRules := false
	for name := range e.changed {
		hasNewRules = hasNewRules || isIgnoreFile(name)
		if !edit.IsGit {
			e.editedAt[name] = editTime{saved: edit.SavedAt, arrived: now}
			e.noteLateEdit(name)
		}
	}
	if hasNewRules { // Scan now, so that the new ignore rules apply to what the job writes from here on.
		_, _ = t.FindChanges(root, scratchDir) // Without this scan, the next one would treat the job's outputs as still ignored.
	}
	return e.refused, nil
}

// checkNewNames refuses an edit whose new file would replace another, as README replaces readme on a
// disk that ignores case. It probes the disk in the scratch directory, where no watcher sees that.
func (e *editor) checkNewNames() error {
	if !slices.ContainsFunc(e.edit.Written, func(f tree.File) bool { return !e.Has(f.Name) }) {
		return nil
	}
	scratch, err := os.OpenRoot(e.dir)
	if err != nil {
		return err
	}
	defer scratch.Close()
	var removed []tree.File
	for _, name := range e.edit.Removed {
		removed = append(removed, tree.File{Name: name})
	}
	return checkNames(scratch, tree.Patch(tree.Patch(e.files, removed), e.edit.Written))
}

// CountWith returns how many names and bytes the directory would have at most after an edit.
func (t *Tracker) CountWith(edit *layers.Edit) (names, bytes int64) {
	for old, f := range tree.Pair(t.files, edit.Written) {
		names++
		bytes += cmp.Or(f, old).Size
	}
	return names, bytes
}

func (e *editor) noteRefusal(name string, why error) {
	if why == nil {
		delete(e.conflicts, name)
		delete(e.declined, name) // the user's tree may accept the job's change now
		return
	}
	if pathErr, ok := errors.AsType[*fs.PathError](why); ok {
		why = pathErr.Err
	}
	refusal := &pb.RefusedEdit{Name: []byte(name), Reason: strings.ToValidUTF8(why.Error(), "?")}
	if why == errChangedByJob {
		e.conflicts[name] = true
		refusal.IsConflict = true
		refusal.Version = e.readVersion(name, maxOfferedBytes-e.offeredBytes)
		e.offeredBytes += int64(len(refusal.Version.GetContent()))
	}
	e.refused = append(e.refused, refusal)
}

// readVersion returns the job's version of a file, for the client to keep a copy. It returns nil if
// the file is a directory, is over maxBytes or cannot be read.
func (e *editor) readVersion(name string, maxBytes int64) *pb.FileVersion {
	stat, err := e.disk.Stat(name)
	v := &pb.FileVersion{Type: uint32(tree.TypeOf(stat.Mode)), IsExecutable: stat.Mode&0o100 != 0}
	switch {
	case tree.IsGone(err):
		v = &pb.FileVersion{}
		err = nil
	case err == nil && stat.Mode.Type() == fs.ModeSymlink:
		var target string
		target, err = e.disk.Readlink(name)
		v.Content = []byte(target)
	case err == nil && stat.Mode.IsRegular() && stat.Size <= maxBytes:
		v.Content, err = tree.ReadFile(e.root, name, maxBytes)
	default:
		return nil
	}
	if err != nil {
		return nil
	}
	id := sha256.Sum256(fmt.Append(nil, name, v.Type, v.IsExecutable, sha256.Sum256(v.Content)))
	v.Id = id[:]
	return v
}

// isOnDisk reports whether name on disk has the type and content of f. If f is nil, it reports
// whether name does not exist.
func (e *editor) isOnDisk(name string, f *tree.File) bool {
	stat, err := e.disk.Stat(name)
	switch {
	case err != nil || f == nil:
		return tree.IsGone(err) && f == nil
	case tree.TypeOf(stat.Mode) != f.Type || (f.Type == tree.Regular && stat.Size != f.Size):
		return false
	case f.Type == tree.Directory || stat.Stamp() == f.Stamp:
		return true
	}
	now, described, err := e.disk.Describe(name)
	if !hasModes {
		now.IsExecutable = f.IsExecutable
	}
	after, _ := e.disk.Stat(name) // the job may have written to a large file meanwhile
	return err == nil && now.HasSameContent(f) && after == described
}

// mayReplace reports whether an edit may overwrite name: the job has not changed it, or the client
// has a copy of the job's version. Files in .git may always be overwritten, since the job's changes
// there are never written back.
func (e *editor) mayReplace(name string) bool {
	if e.edit.IsGit || e.isOnDisk(name, tree.Find(e.files, name)) {
		return true
	}
	return len(e.edit.IsCopied) > 0 && e.edit.IsCopied[string(e.readVersion(name, maxOfferedBytes).GetId())]
}

// hasOnlyNewMode reports whether the job has changed just the executable bit of a recorded file, which may be nil.
func (e *editor) hasOnlyNewMode(old *tree.File) bool {
	if old == nil || old.Type != tree.Regular {
		return false
	}
	changed := *old
	changed.IsExecutable = !old.IsExecutable
	changed.Stamp = 0
	return e.isOnDisk(old.Name, &changed)
}

func (e *editor) removeName(name string) error {
	if !e.Has(name) {
		return nil
	}
	if !e.isOnDisk(name, nil) {
		if !e.mayReplace(name) {
			return errChangedByJob
		}
		if err := e.removeEntry(name); err != nil {
			return err
		}
	}
	e.changed[name] = tree.File{Name: name}
	return nil
}

func (e *editor) removeEntry(name string) error {
	if e.edit.IsGit {
		e.disk.Close()
		return e.root.RemoveAll(name)
	}
	dir, base, err := e.disk.EnterParent(name)
	if err != nil {
		return err
	}
	stat, _ := dir.Stat(base) // Remove reports the error
	err = dir.Remove(base, stat.Mode.IsDir())
	if errors.Is(err, fs.ErrExist) {
		return errHasOutputs
	}
	return err
}

// writeName moves the staged file for f into place, with the time t, unless that conflicts with a
// change by the job.
func (e *editor) writeName(f *tree.File, t int64) error {
	old := tree.Find(e.files, f.Name)
	if f.Type == tree.Directory && old != nil && old.Type == tree.Directory && e.isOnDisk(f.Name, old) {
		return nil // the directory is in the edit only because it contains edited files
	}
	if _, _, err := e.disk.EnterParent(f.Name); tree.IsGone(err) || !e.hasParent(f.Name) {
		return errLostParent
	}
	if f.Type == tree.Directory && old == nil && e.request.WriteBack {
		if err := e.checkNewDirectory(f.Name); err != nil {
			return err
		}
	}
	var err error
	switch {
	case e.isOnDisk(f.Name, f): // the job has made the same change
	case e.mayReplace(f.Name), e.isOnDisk(f.Name, nil):
		err = e.replaceEntry(f, t)
	case f.Type == tree.Regular && e.hasOnlyNewMode(old): // keep the job's new mode, which is written back at the end
		if err := os.Chmod(e.paths[f.Name], chooseMode(!old.IsExecutable)); err != nil {
			return err
		}
		err = e.replaceEntry(f, t)
	default:
		return errChangedByJob
	}
	if err != nil {
		return err
	}
	f.Layer = editLayer
	e.recordArrival(*f)
	return nil
}

// hasParent reports whether the record will have the directory of a name.
func (e *editor) hasParent(name string) bool {
	dir := path.Dir(name)
	if f, isChanged := e.changed[dir]; isChanged {
		return f.Type == tree.Directory
	}
	f := tree.Find(e.files, dir)
	return dir == "." || (f != nil && f.Type == tree.Directory)
}

func (e *editor) replaceEntry(f *tree.File, t int64) error {
	if stat, err := e.disk.Stat(f.Name); err == nil && (stat.Mode.IsDir() || f.Type == tree.Directory) {
		if err := e.removeEntry(f.Name); err != nil {
			return err
		}
	}
	dir, base, err := e.disk.EnterParent(f.Name)
	if err != nil {
		return err
	}
	return e.moveInto(dir, base, f, t)
}

// touchFile gives a time to a file that the user has saved unchanged, unless the job has changed it.
func (e *editor) touchFile(touched tree.File, t int64) error {
	old := tree.Find(e.files, touched.Name)
	if old == nil || old.Type != tree.Regular {
		return nil
	}
	f := *old
	f.Time = touched.Time
	if !e.isOnDisk(f.Name, old) {
		if !e.hasOnlyNewMode(old) {
			return errChangedByJob // the client then sends the content
		}
		e.changed[f.Name] = f
		return nil
	}
	if err := e.disk.SetTime(f.Name, t); err != nil {
		return err
	}
	f.Flags &^= hasOldTime
	e.recordArrival(f)
	return nil
}

// recordArrival adds a file from an edit to the changes for the record. It records no stamp, since
// the job could change the file within the same tick of the clock.
func (e *editor) recordArrival(f tree.File) {
	stat, _ := e.disk.Stat(f.Name) // if the job has removed it already, EndJob finds that
	f.OnDisk = stat.Attributes()
	f.Stamp = 0
	e.changed[f.Name] = f
}

// patchRecord updates the record with the files as the user's tree now has them. A removed file has
// the type tree.Absent.
func (t *Tracker) patchRecord(changed map[string]tree.File) {
	for _, f := range slices.Collect(maps.Values(changed)) {
		old := tree.Find(t.files, f.Name)
		if old == nil || !old.HasSameContent(&f) {
			delete(t.authorsByName, f.Name)
		}
		if f.Type == tree.Absent {
			t.Departed.noteDeparture(old, nil)
		} else if f.Type != tree.Directory {
			t.Departed.noteReturn(&arrival{}, &f)
		}
		if parent := tree.Find(t.files, path.Dir(f.Name)); parent != nil {
			parent.Stamp = 0
		}
		if f.Type != tree.Directory {
			for _, below := range tree.Below(t.files, f.Name) {
				changed[below.Name] = tree.File{Name: below.Name}
			}
		}
	}
	t.files = tree.Patch(t.files, slices.Collect(maps.Values(changed)))
	t.hasEdits = true
}

// followHeads refuses an edit of .git that would undo a commit or checkout of the job's, unless the user has just
// checked out the same commit. If the job has a stash, it first marks what the stash has changed: with the user's
// newer index, git stash pop may succeed without restoring those files.
func (e *editor) followHeads() error {
	moved := e.listMovedHeads(e.root)
	for _, prefix := range moved {
		jobs := readHead(readFromDisk(e.root), prefix)
		users := readHead(preferTexts(e.settings, e.readAsSent), prefix)
		if jobs.commit != users.commit || users == readHead(e.readAsSent, prefix) {
			e.isGitBehind = true
			return errMovedHead
		}
	}
	hasStash := e.hasStash(e.disk)
	if len(moved) > 0 || e.isGitBehind || hasStash {
		if _, err := e.FindChanges(e.root, e.dir); err != nil { // this scan marks the changes that git has made so far
			return err
		}
		e.hadOtherHead = false
		e.hasOutdatedStash = hasStash && (e.hasOutdatedStash || e.movesUsersHead())
		for _, prefix := range moved { // the user's HEAD may be unchanged, and only its branch have moved
			text, _ := preferTexts(e.settings, e.readAsSent)(prefix + ".git/HEAD")
			e.noteRefusal(prefix+".git/HEAD", e.replaceInGit(prefix, "HEAD", text))
		}
	}
	if e.switchesUsersBranch() {
		e.withholdDeclinedFiles()
	}
	e.isGitBehind = false
	return nil
}

// repeatsJobsChange reports whether the edit changes a file just as the job has done. So it is when both have
// stashed the same work.
func (e *editor) repeatsJobsChange() bool {
	isRemovedByJob := func(name string) bool { return e.Has(name) && e.isOnDisk(name, nil) }
	isWrittenByJob := func(f tree.File) bool {
		return f.Type != tree.Directory && e.isOnDisk(f.Name, &f) && !e.isOnDisk(f.Name, tree.Find(e.files, f.Name))
	}
	return slices.ContainsFunc(e.edit.Removed, isRemovedByJob) || slices.ContainsFunc(e.edit.Written, isWrittenByJob)
}

// movesUsersHead reports whether an edit of .git brings a commit or checkout of the user's.
func (e *editor) movesUsersHead() bool {
	return slices.ContainsFunc(listRepositories(e.files), func(prefix string) bool {
		return readHead(preferTexts(e.settings, e.readAsSent), prefix) != readHead(e.readAsSent, prefix)
	})
}

// switchesUsersBranch reports whether an edit of .git leaves the user's branch for another commit.
func (e *editor) switchesUsersBranch() bool {
	before, after := readHead(e.readAsSent, ""), readHead(preferTexts(e.settings, e.readAsSent), "")
	return before.branch != after.branch && before.commit != after.commit
}

// refreshRepositories writes git's indexes again, and notes the user's new settings for EndJob.
func (e *editor) refreshRepositories() {
	for _, name := range e.edit.Removed {
		delete(e.gitSettings, name)
	}
	maps.Copy(e.gitSettings, e.settings)
	for _, prefix := range listRepositories(e.files) {
		e.noteRefusal(prefix+".git/index", e.replaceIndex(prefix))
		e.noteRefusal(prefix+".git/packed-refs", revealCollidingBranch(e.root, prefix))
	}
}

func (e *editor) replaceIndex(prefix string) error {
	read := readFromDisk(e.root)
	index, err := readSentIndex(e.files, prefix, read)
	if err != nil {
		return err
	}
	w := &indexWriter{Index: index, disk: e.disk, prefix: prefix, converter: newConverter(e.files, prefix, read)}
	w.isAsRecorded = func(f *tree.File) bool { return e.isOnDisk(f.Name, f) }
	return e.replaceInGit(prefix, "index", w.encodeIndex(e.files))
}

func (e *editor) replaceInGit(prefix, base string, content []byte) error {
	staged, err := e.stageContent(content)
	if err != nil {
		return err
	}
	return e.moveStaged(staged, prefix+".git/"+base)
}

// moveStaged gives a staged file of the worker's own its name in the directory.
func (e *editor) moveStaged(staged, name string) error {
	dir, base, err := e.disk.EnterParent(name)
	if err != nil {
		return err
	}
	return dir.MoveIn(staged, base)
}
