package dirsync

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// This file finds out what a job has changed in its directory, so that the client can write those changes back
// into the user's working tree.
//
// Files that git tracks or would add are sources. All other files, such as compiled objects, are outputs, and are
// never written back. The record is the worker's list of the sources and of the files in .git, as the job got them.
// If the client sends the user's edits to the running job, the record has those too.
//
// A job's changes are the differences between the record and a scan of the directory after the job. Changes inside
// a .git are never written back as files: they are searched for commits.
//
// Two fields of a listed file matter here. Stamp is a number made of the file's size, times and inode, by which the
// next scan sees that the file is unchanged without reading it. A directory's Stamp is 0 if the directory may hold
// outputs. Layer says which part of the upload has brought the file. It is noLayer if the file was made or changed here.

// Changes are what a job has done to the files that git tracks or would add.
type Changes struct {
	Written []bundle.Entry // files and links, sorted by name
	Removed []string       // the names that are gone or have another type, including directories; sorted
	Deleted []string       // a part of Removed: the files and links that no file or link has replaced
	Commits []Commits
	// Notes tell the user about changes that cannot be written back.
	Notes []string
	// HasMovedHead means that the job has committed, stashed or checked out something, so that its files
	// belong to another state of the repository than the user's.
	HasMovedHead bool
	// HasLackedObject means that the job's git needed something that was not uploaded: an older file, a
	// filter or a file in LFS.
	HasLackedObject bool
	// HasMissedHistory means that HasLackedObject is set, and that files are also gone or shorter, or
	// HasMovedHead is set. Those changes may be damage from a git command that failed halfway.
	HasMissedHistory bool

	details pb.WorkspaceChanges // the list for the client, except for Removed
	files   []tree.File         // the record's files with the changes applied

	hasOtherHead      bool     // like HasMovedHead, but a stash alone does not count
	shortened         []string // the files that are gone or shorter
	headStamps        string   // changes whenever git moves HEAD or the stash
	lackedObjectMarks []string // the new files in .git that show HasLackedObject
}

// HasFiles reports whether a file was written or removed. Only such changes are undone if they are
// not written back.
func (c *Changes) HasFiles() bool { return len(c.Written)+len(c.Removed) > 0 }

// IsEmpty reports whether there is nothing to write back.
func (c *Changes) IsEmpty() bool {
	return !c.HasFiles() && len(c.details.Touched)+len(c.details.MadeDirs)+len(c.details.Staged) == 0
}

// EndJob scans the directory after the job, and returns the job's changes. The scan then becomes the record.
// Until the last stage, t.files is the list from before the job, and files is the list after it.
func (t *Tracker) EndJob(root *os.Root, clockDir string) (*Changes, error) {
	return t.endJob(root, clockDir, nil)
}

// endJob is EndJob for a job whose staged files come back too, even if git would otherwise ignore them.
func (t *Tracker) endJob(root *os.Root, clockDir string, staged []*pb.StagedFile) (*Changes, error) {
	// The client of a shell fetches changes at each prompt. If it has not said whether it wrote the last ones
	// back, make them count as changed again.
	t.markOfferedUncertain()

	// Scan the sources. view decides what is a source, with git's settings as the user sent them, since the job
	// may have changed those on disk.
	disk := tree.NewCursor(root)
	defer disk.Close()
	view := t.openView(preferTexts(t.gitSettings, readFromDisk(root)))
	view.addTracked(staged)
	files, unsentGitDirs, err := t.scanAfterJob(root, view)
	if err != nil {
		return nil, err
	}

	// The job's HEAD differs from the user's if the job has moved it, or if the worker has refused the user's last
	// change of .git.
	hasOtherHead := t.isGitBehind || len(t.listMovedHeads(root)) > 0
	changes := &Changes{HasMovedHead: hasOtherHead, hasOtherHead: hasOtherHead}
	changes.details.Staged = staged

	// If the job gets the user's edits, keep the current ignore rules for the next scan to compare with. Name the files
	// that stay outputs although no rule ignores them any more.
	if t.lastRules != nil {
		t.lastRules = view.freezeRules(files)
	}
	if names := view.leftIgnored; len(names) > 0 {
		const note = "git no longer ignores %s in the workspace; such files stay there until git tracks them, and --artifact fetches them"
		changes.Notes = append(changes.Notes, fmt.Sprintf(note, describeNames(names[0], len(names))))
	}

	// Of the directories that the job has made, keep those that are empty or hold sources.
	changes.details.MadeDirs = t.markMadeDirs(disk, files)
	files = dropOutputDirs(files)

	// Compare the two lists, and look for commits among the changes in .git.
	changesInGit, err := t.compareFiles(disk, files, changes)
	if err != nil {
		return nil, err
	}
	changes.Commits = t.listCommits(root, disk, changesInGit, unsentGitDirs)
	changes.HasLackedObject = len(changes.lackedObjectMarks) > 0
	changes.HasMissedHistory = changes.HasLackedObject && (len(changes.shortened) > 0 || changes.HasMovedHead)

	// Add what the user and the client must know besides the files.
	if changes.HasFiles() && len(staged) == 0 && changesInGit.hasStaged(t.files, readFromDisk(root)) {
		// warn, since in a pre-commit hook the commit would silently lack the changes
		const note = "only files come back, so your index lacks what the command has staged: run git add yourself"
		changes.Notes = append(changes.Notes, note)
	}
	changes.notePermissions(t.files, files)
	changes.headStamps = t.StampHeads(root)
	t.describeTimes(files, &changes.details)
	changes.details.IgnoredMoves, err = t.findIgnoredMoves(root, files)
	if err != nil {
		return nil, err
	}

	// Make the scan the new record.
	if t.request.GetRules().GetIsStep() {
		t.noteKeptChanges(files)
	}
	changes.files = files
	t.files = files
	t.noteChangedInputs(files)
	t.HasChanges = changes.HasFiles()
	t.Ended, err = filetimes.Now(clockDir)
	return changes, err
}

// scanAfterJob returns the new list for the record. It also returns the .git directories that the list leaves
// out, because they were not uploaded.
//
// If a job gets the user's edits, the ignore rules can change while it runs. An output must not become a source
// by that alone, so scanAfterJob adds such a file to t.isStillIgnored. It stays an output until git tracks it.
func (t *Tracker) scanAfterJob(root *os.Root, view *gitView) (files []tree.File, unsentGitDirs []string, err error) {
	files, err = scanFiles(root, t.files, func(name string, fileType tree.Type) bool {
		if t.isCached != nil && t.isCached(name) {
			return false
		}

		// The scan calls this for each name that is new or has another type. First note a name that counted as
		// ignored until now, and that the current rules do not ignore.
		wasIgnored := t.lastRules != nil && t.lastRules.isIgnored(name, fileType)
		// Without this, a part of a node_modules that is still ignored would be written back.
		isInStillIgnoredDir := t.isStillIgnored[path.Dir(name)] && !t.Has(path.Dir(name))
		countedAsIgnored := wasIgnored || isInStillIgnoredDir
		if countedAsIgnored && !tree.IsInGit(name) && !view.isIgnored(name, fileType) {
			t.isStillIgnored[name] = true
		}

		// Then decide whether the name is listed. view reads t.isStillIgnored.
		belongs := view.belongs(name, fileType)
		if !belongs && fileType == tree.Directory && path.Base(name) == ".git" {
			unsentGitDirs = append(unsentGitDirs, name)
		}
		return belongs
	})
	return files, unsentGitDirs, err
}

// compareFiles adds the differences between the record and files to changes, and flags the written files in
// files. It returns the differences inside a .git separately.
func (t *Tracker) compareFiles(disk *tree.Cursor, files []tree.File, changes *Changes) (gitChanges, error) {
	changesInGit := gitChanges{}
	t.IsIndexStale = t.hasEdits || hasTouchedIndex(disk, t.files, t.startedAt)
	for old, f := range tree.Diff(t.files, files) { // old is nil for a new name, and f for a name that is gone
		if name := cmp.Or(old, f).Name; tree.IsInGit(name) {
			t.IsIndexStale = true
			changes.HasMovedHead = changes.HasMovedHead || t.isStash(name)
			if old == nil && isMarkOfLackedObject(name) {
				changes.lackedObjectMarks = append(changes.lackedObjectMarks, name)
			}
			changesInGit.addChange(old, f)
			continue
		}

		// Note what is lost. The record remembers a source that has left, to tell later whether it returns with
		// other content.
		t.Departed.noteDeparture(old, f)
		if old != nil {
			changes.noteLosses(old, f)
		}
		if f == nil || f.Type == tree.Directory {
			continue
		}

		// The job has written f. The flags tell the next update that the content is a command's, not the user's.
		f.Flags |= byCommand | byLastCommand
		if f.Time < t.startedAt {
			f.Flags |= hasOldTime // it is dated before the job began, as after mv or tar
		}
		entry, err := describeChange(disk, f)
		if err != nil {
			return nil, err
		}
		changes.Written = append(changes.Written, entry)
	}
	return changesInGit, nil
}

// noteLosses lists old as shortened, removed or deleted, if it is. f has taken its place, and may be nil.
func (c *Changes) noteLosses(old, f *tree.File) {
	if old.Size > 0 && (f == nil || f.Size < old.Size) {
		c.shortened = append(c.shortened, old.Name)
	}
	if f == nil || f.Type != old.Type {
		c.Removed = append(c.Removed, old.Name)
	}
	isReplaced := f != nil && f.Type != tree.Directory
	if old.Type != tree.Directory && !isReplaced {
		c.Deleted = append(c.Deleted, old.Name)
	}
}

// listCommits returns the commits that the job has made, also in repositories that were not uploaded.
func (t *Tracker) listCommits(root *os.Root, disk *tree.Cursor, changesInGit gitChanges, unsentGitDirs []string) (found []Commits) {
	for _, gitDir := range unsentGitDirs {
		if err := changesInGit.addUnsentRepository(root, gitDir, t.startedAt); err != nil {
			// an entry without files tells the user that the commits are not stored
			found = append(found, Commits{GitDir: gitDir})
		}
	}
	return append(found, changesInGit.findCommits(disk, readFromDisk(root))...)
}

// isMarkOfLackedObject reports whether a new file in a .git shows that git needed something that
// was not uploaded. That is one of weir's own marker files, or an error log of Git LFS.
func isMarkOfLackedObject(name string) bool {
	base := path.Base(name)
	namesJob := strings.HasPrefix(base, layers.MissedBy) || strings.HasPrefix(base, layers.LackedBy)
	return namesJob || base == layers.MissedHistory || base == layers.LackedHistory || strings.HasSuffix(path.Dir(name), ".git/lfs/logs")
}

func describeChange(disk *tree.Cursor, f *tree.File) (bundle.Entry, error) {
	stat, err := disk.Stat(f.Name)
	e := bundle.Entry{Name: f.Name, Type: bundle.Type(f.Type), Mode: stat.Mode.Perm(), Size: f.Size, ModTime: time.Unix(0, f.Time)}
	if f.IsExecutable && e.Mode&0o100 == 0 { // Windows has no executable bit on disk
		e.Mode |= 0o111
	}
	if err == nil && f.Type == tree.Symlink {
		e.Link, err = disk.Readlink(f.Name)
	}
	return e, err
}

// Refresh records what has happened to the directory since the last job, such as the work of a program that cleans
// disks, so that the next update undoes it. Otherwise the next job would run with it, and pass it to the user's tree as its own.
// Refresh fails if ignore rules have changed, since it then cannot tell outputs from strays: files that someone has added.
func (r *Record) Refresh(root *os.Root) error {
	files, err := scanFiles(root, r.files, r.openView(readFromDisk(root)).belongs)
	if err != nil {
		return err
	}
	files = dropOutputDirs(files)
	disk := tree.NewCursor(root)
	defer disk.Close()
	maps.DeleteFunc(r.isStillIgnored, func(name string, _ bool) bool {
		_, err := disk.Stat(name)
		return err != nil || r.Has(name)
	})
	r.IsIndexStale = r.IsIndexStale || hasTouchedIndex(disk, r.files, r.Ended+1)
	for old, f := range tree.Pair(r.files, files) {
		name := cmp.Or(old, f).Name
		isSame := old != nil && f != nil && f.HasSameContent(old)
		if !isSame && isIgnoreFile(name) {
			return fmt.Errorf("%s has changed, so outputs cannot be told from strays", name)
		}
		if !isSame || (f.Type != tree.Directory && f.Stamp != old.Stamp) {
			r.IsIndexStale = true
		}
	}
	r.files = files
	return nil
}

// scanFiles lists the directory as it is now. belongs says whether to list a name that previous lacks.
// A new or changed file gets noLayer, since no upload has its content. If it stands in place of an uploaded file,
// directly or after earlier changes, it also gets the flag replacesSent.
func scanFiles(root *os.Root, previous []tree.File, belongs func(string, tree.Type) bool) ([]tree.File, error) {
	files, err := tree.Scan(root, previous, belongs)
	if err != nil {
		return nil, err
	}
	for old, f := range tree.Diff(previous, files) {
		if f == nil {
			continue
		}
		f.Layer = noLayer
		isOverFile := old != nil && old.Type != tree.Directory && f.Type != tree.Directory
		if isOverFile && (old.Layer != noLayer || old.Flags&replacesSent != 0) {
			f.Flags = replacesSent
		}
	}
	return files, nil
}

// isMadeDir reports whether f is a directory outside .git that was made here, and not by an upload.
func isMadeDir(f *tree.File) bool {
	return f.Type == tree.Directory && f.Layer == noLayer && !tree.IsInGit(f.Name)
}

// markMadeDirs returns the directories that the job has made and left empty. It flags them with byLastCommand,
// so that dropOutputDirs keeps them.
func (t *Tracker) markMadeDirs(disk *tree.Cursor, files []tree.File) (names [][]byte) {
	for i := range files {
		f := &files[i]
		hasNoOutputs := f.Stamp != 0
		isEmptyMadeDir := hasNoOutputs && isMadeDir(f) && len(tree.Below(files, f.Name)) == 0
		if isEmptyMadeDir && !t.isStillIgnored[f.Name] && t.isJobsWork(disk, f.Name) {
			f.Flags |= byLastCommand
			names = append(names, []byte(f.Name))
		}
	}
	return names
}

// isJobsWork reports whether the job may have created a directory, or moved it along with a parent.
// The worker also creates directories, for caches.
func (t *Tracker) isJobsWork(disk *tree.Cursor, name string) bool {
	for dir := name; dir != "."; dir = path.Dir(dir) {
		if stat, err := disk.Stat(dir); err == nil && stat.Changed >= t.startedAt {
			return true
		}
	}
	return false
}

// dropOutputDirs removes from files the directories that a job has created, unless they or
// something in them is written back. A directory that holds only outputs, such as __pycache__, is
// an output itself.
func dropOutputDirs(files []tree.File) []tree.File {
	next := "" // the nearest name after f that is kept
	for i := range slices.Backward(files) {
		f := &files[i]
		if !isMadeDir(f) || f.Flags&byLastCommand != 0 || tree.IsWithin(next, f.Name) {
			next = f.Name
			continue
		}
		f.Type = tree.Absent
		if parent := tree.Find(files, path.Dir(f.Name)); parent != nil {
			parent.Stamp = 0 // the parent now holds an output
		}
	}
	return slices.DeleteFunc(files, func(f tree.File) bool { return f.Type == tree.Absent })
}

// hasTouchedIndex reports whether the index of a repository was written or removed since a time.
func hasTouchedIndex(disk *tree.Cursor, files []tree.File, since int64) bool {
	return slices.ContainsFunc(listRepositories(files), func(prefix string) bool {
		stat, err := disk.Stat(prefix + ".git/index")
		return err != nil || !stat.Mode.IsRegular() || stat.Changed >= since
	})
}
