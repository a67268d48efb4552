package dirsync

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
)

// A plan compares the record, which lists the directory's sources after the last command, with the new upload.
// The upload's files are written where they differ. The hard part is a recorded file that the upload lacks, or
// has in another version, because of what became of the last command's changes:
//
//   - A change has arrived if it was written back. The upload then says what the user has done with it since.
//   - A change is refused if the write-back could not take it. It stays in the workspace, with the flag
//     onlyHere, until the user changes that file (rule 4).
//   - A change is lost if it has not been written back, as after Ctrl-C. It is undone (rule 5).
//
// A name that leaves the upload gets a fate. What the user has deleted is removed, and a command's file that
// git has begun to ignore stays as an output (rule 2). The client's layers.Report tells these cases apart. If it
// cannot, the plan fails with an UnknownStateError (rule 6). The rules are in docs/design/workspaces.md.

// UnknownStateError means that the worker cannot know which files a command would find in the user's own directory. By
// rule 6, the command then needs an empty workspace.
type UnknownStateError struct {
	Why string // the reason, worded to follow "since" in a message
}

func (e *UnknownStateError) Error() string { return e.Why }

// plan is how a directory gets from its record to an upload. Making it changes nothing on disk.
type plan struct {
	written    []*tree.File // files of the upload that must be written
	touched    []*tree.File // files of the upload that match the disk, but to which the user has given another time
	editedLate []*tree.File // unchanged files with the flag editedInCommand
	removed    []string     // names to remove, with everything in them
	emptied    []string     // directories to remove unless something stays in them
	staying    []tree.File  // recorded files that stay, in place of the upload's version or in addition to its files

	overrides      []layers.Refusal
	hidden         [][]byte // outputs that the user's tree had before git began to ignore them
	clearedDirs    []string // the directories in removed that contain outputs
	hasLostChanges bool     // the plan undoes changes of the last command

	// The remaining fields are only for a step of a CI job.
	keptChanges keptChanges // the changes of earlier steps that stay
	keptIndexes []string    // see listKeptIndexes
}

// planner holds the inputs from which a plan is made.
type planner struct {
	plan
	last    *Record
	upload  *layers.Tree
	request *pb.Workspace

	isWrittenBack bool              // the last command has had a write-back
	hasArrived    bool              // the last command's changes, if any, have reached the user's tree
	refused       map[string]string // for each refused change, the version of the uploaded file that it was based on
	isIgnored     map[string]bool   // see layers.Report.Ignored
	isEdited      map[string]bool   // see layers.Report.Edited
	isKept        map[string]bool   // see layers.Report.Kept
	before        *gitView          // view of the directory as it is now
	shared        *gitView          // like before, but without the ignore rules that the user's tree has never had
	after         *gitView          // view of the upload
}

// makePlan plans how to make the directory that last describes equal to upload. It also copies what
// is known of the unchanged files into the upload's list.
func makePlan(ctx context.Context, root *os.Root, last *Record, upload *layers.Tree, request *pb.Workspace) (*plan, error) {
	p := &planner{last: last, upload: upload, request: request}
	if err := digestSuspects(ctx, last, upload); err != nil {
		return nil, err
	}
	hasLeavers := false
	mayRevealHidden := false
	for _, f := range tree.Diff(last.files, upload.Files) {
		hasLeavers = hasLeavers || f == nil
		if len(last.Hidden) > 0 && f != nil && decidesWhatBelongs(f) {
			mayRevealHidden = true
		}
	}
	if err := p.readReport(ctx, hasLeavers || mayRevealHidden); err != nil {
		return nil, err
	}
	if request.GetRules().GetIsStep() {
		p.chooseKeptChanges()
		p.keptIndexes = p.listKeptIndexes()
	}
	leaving, err := p.compareFiles()
	if err != nil {
		return nil, err
	}
	hasNewRules := slices.ContainsFunc(p.written, decidesWhatBelongs) || slices.ContainsFunc(leaving, decidesWhatBelongs)
	if len(leaving) > 0 || (hasNewRules && len(last.Hidden) > 0) {
		if err := p.openViews(ctx, readFromDisk(root)); err != nil {
			return nil, err
		}
	}
	if err := p.planLeaving(leaving); err != nil {
		return nil, err
	}
	disk := tree.NewCursor(root)
	defer disk.Close()
	return &p.plan, p.planHidden(disk, hasNewRules)
}

// decidesWhatBelongs reports whether a gitView reads a file.
func decidesWhatBelongs(f *tree.File) bool {
	if f.Type != tree.Regular {
		return false
	}
	return isIgnoreFile(f.Name) || isGitSetting(f.Name) || isIndexPart(f.Name)
}

// readReport finds out what has become of the last command's changes. Most commands need not fetch the report.
func (p *planner) readReport(ctx context.Context, needsIgnored bool) error {
	p.isWrittenBack = p.request.GetWrittenBack() == p.last.Command
	p.hasArrived = (p.isWrittenBack || !p.last.HasChanges) && !p.last.HasWithheldChanges
	p.refused = map[string]string{}
	p.isIgnored = map[string]bool{}
	p.isEdited = map[string]bool{}
	p.isKept = map[string]bool{}
	p.addRefusals(p.last.Overrides)
	if p.hasArrived && !needsIgnored {
		return nil
	}
	report, err := ReadReport(ctx, p.upload)
	if err != nil {
		return err
	}
	for _, receipt := range report.Receipts {
		if receipt.Job == p.last.Job && p.last.HasChanges {
			p.isWrittenBack = true
			p.hasArrived = !p.last.HasWithheldChanges
			p.addRefusals(receipt.Refused)
		}
	}
	for _, name := range report.Ignored {
		p.isIgnored[string(name)] = true
	}
	for _, name := range report.Edited {
		p.isEdited[string(name)] = true
	}
	for _, kept := range report.Kept {
		old := tree.Find(p.last.files, string(kept.Name))
		p.isKept[string(kept.Name)] = old != nil && old.Time == kept.Time
	}
	p.hasLostChanges = !p.hasArrived
	return nil
}

func (p *planner) addRefusals(refusals []layers.Refusal) {
	for _, r := range refusals {
		p.refused[string(r.Name)] = r.Sent
	}
}

// isLost reports whether a recorded file is a change that has not reached the user's tree, nor was refused by it.
func (p *planner) isLost(old *tree.File) bool { return old.Flags&byLastCommand != 0 && !p.hasArrived }

// isRefused reports whether a recorded file is a change that the user's tree has refused, and so
// stays in the workspace (rule 4). sent is the upload's version of the file, or nil.
func (p *planner) isRefused(old, sent *tree.File) bool {
	if old.Flags&(byLastCommand|onlyHere) == 0 || p.isLost(old) {
		return false
	}
	version, isListed := p.refused[old.Name]
	return (isListed || old.Flags&onlyHere != 0) && version == layers.IdentifyVersion(sent)
}

// compareFiles plans what to do with each file of the upload. It returns the recorded files that
// the upload lacks, or has with another type.
func (p *planner) compareFiles() (leaving []*tree.File, err error) {
	for old, f := range tree.Pair(p.last.files, p.upload.Files) {
		switch {
		case p.keepStepsVersion(old, f):
		case old == nil:
			p.written = append(p.written, f)
		case f != nil && f.HasSameContent(old):
			p.keepUnchanged(old, f)
		case p.isLost(old) && isIgnoreFile(old.Name):
			// files that the lost ignore rules have hidden would look like the next command's work
			return nil, &UnknownStateError{fmt.Sprintf("the last command has changed %q, and that did not reach your tree", old.Name)}
		case f == nil:
			leaving = append(leaving, old)
		case f.Type != tree.Directory && p.isRefused(old, f):
			p.keepOnlyHere(old, replacesSent)
			p.overrides = append(p.overrides, layers.Refusal{Name: []byte(f.Name), Sent: layers.IdentifyVersion(f)})
		case f.Type != old.Type:
			leaving = append(leaving, old)
			p.written = append(p.written, f)
		default:
			p.written = append(p.written, f)
		}
	}
	return leaving, nil
}

func (p *planner) keepUnchanged(old, f *tree.File) {
	f.Stamp = old.Stamp
	f.OnDisk = old.OnDisk
	f.GitID = old.GitID
	f.Flags = old.Flags & (byCommand | hasOldTime)
	hasTimeOfWriteBack := old.Flags&(byLastCommand|touchedByLastCommand) != 0 && layers.IsTimeOfWriteBack(f.Time, p.request.GetWrittenBackNs())
	isTouchedByUser := f.Time != old.Time && !hasTimeOfWriteBack
	switch {
	case old.Flags&editedInCommand != 0:
		p.editedLate = append(p.editedLate, f)
	case f.Type == tree.Regular && isTouchedByUser && !tree.IsInGit(f.Name):
		p.touched = append(p.touched, f)
	}
}

func (p *planner) keepOnlyHere(old *tree.File, flags uint8) {
	f := *old
	f.Layer = noLayer
	f.Flags = byCommand | onlyHere | flags
	p.staying = append(p.staying, f)
}

// openViews prepares for questions about what git ignores, before and after the update.
func (p *planner) openViews(ctx context.Context, disk readFunc) error {
	var needed []*tree.File
	for _, f := range p.written {
		if decidesWhatBelongs(f) {
			needed = append(needed, f)
		}
	}
	texts, err := readSmallFiles(ctx, p.upload, needed)
	p.before = newGitView(p.last.files, disk)
	p.shared = newGitView(p.last.files, func(name string) ([]byte, error) {
		if old := tree.Find(p.last.files, name); old == nil || !p.wasInUsersTree(old) {
			return nil, fs.ErrNotExist
		}
		return disk(name)
	})
	p.after = newGitView(p.upload.Files, func(name string) ([]byte, error) {
		if text, isNew := texts[name]; isNew {
			return text, nil
		}
		old := tree.Find(p.last.files, name)
		f := tree.Find(p.upload.Files, name)
		isLeaving := old != nil && (f == nil || f.Type != old.Type)
		_, isOfStep := p.keptChanges[name]
		staysOnDisk := p.isIgnored[name] || p.isKept[name] || isOfStep
		if isLeaving && !p.isRefused(old, f) && !staysOnDisk {
			return nil, fs.ErrNotExist
		}
		return disk(name)
	})
	return err
}

// fate is what becomes of a recorded name that has left the upload.
type fate int

const (
	remove       fate = iota // it is removed, with everything in it
	becomeOutput             // it stays on disk, but leaves the record
	stayOnlyHere             // it stays in the record, with the flag onlyHere
	stayAsSent               // it stays in the record, so that it goes when the user edits or deletes their copy
	lookInside               // it is a directory whose files have fates of their own
	unknown
)

func (p *planner) planLeaving(leaving []*tree.File) error {
	removedDir := ""
	for _, old := range leaving {
		if removedDir != "" && tree.IsWithin(old.Name, removedDir) {
			continue
		}
		switch p.chooseFate(old) {
		case remove:
			removedDir = old.Name
			p.planRemoval(old)
		case becomeOutput:
			if p.wasInUsersTree(old) {
				p.hideName(old.Name)
			}
			p.markIncomplete(path.Dir(old.Name))
		case stayOnlyHere:
			p.keepOnlyHere(old, 0)
			p.markIncomplete(path.Dir(old.Name))
		case stayAsSent:
			f := *old
			f.Layer = editLayer
			f.Flags = 0
			p.staying = append(p.staying, f)
		case lookInside:
			if p.wasDirInUsersTree(old) && !p.after.belongs(old.Name, old.Type) {
				p.hideName(old.Name)
			}
			p.emptied = append(p.emptied, old.Name)
			p.markIncomplete(path.Dir(old.Name))
		case unknown:
			return &UnknownStateError{fmt.Sprintf("git now ignores %q, and the worker cannot tell whether you have deleted it", old.Name)}
		}
	}
	return nil
}

// chooseFate decides what becomes of a recorded name that the upload lacks (rules 2, 4 and 6). A
// name is missing from the upload if the user has deleted it, if git now ignores it, or if it has
// never reached the user's tree.
func (p *planner) chooseFate(old *tree.File) fate {
	if tree.IsInGit(old.Name) || tree.Find(p.upload.Files, old.Name) != nil {
		return remove
	}
	belongs := p.after.belongs(old.Name, old.Type)
	if old.Type == tree.Directory {
		return p.chooseDirectoryFate(old, belongs)
	}
	isVouchedFor := p.isIgnored[old.Name] && !p.isLost(old)
	mayStay := isVouchedFor || p.isRefused(old, nil)
	wasIncluded := p.refused[old.Name] != "" && !p.before.belongs(old.Name, old.Type)
	switch {
	case wasIncluded: // it was sent because of --include, which this command lacks
		return remove
	case p.isKept[old.Name] && !mayStay && old.Flags&byCommand == 0:
		return stayAsSent
	case belongs && mayStay:
		return stayOnlyHere
	case belongs:
		return remove
	case mayStay || !p.wasInUsersTree(old):
		return becomeOutput
	case old.Flags&byCommand == 0 || p.isLost(old): // the user has deleted or edited it, or has ignored it between sessions
		return remove
	}
	return unknown
}

func (p *planner) chooseDirectoryFate(dir *tree.File, belongs bool) fate {
	below := tree.Below(p.last.files, dir.Name)
	wasInUsersTree := p.wasDirInUsersTree(dir)
	hasCommandsWork := p.hasOutputs(dir) || slices.ContainsFunc(below, func(f tree.File) bool { return f.Flags&byCommand != 0 })
	switch {
	case !wasInUsersTree && dir.Flags&byLastCommand != 0 && !p.hasLostChanges:
		// the directory is empty, and there is nothing else to undo
		return becomeOutput
	case !wasInUsersTree || p.isIgnored[dir.Name+"/"]:
		return lookInside
	case belongs || !hasCommandsWork:
		return remove
	case !p.shared.belongs(dir.Name, dir.Type): // the directory was sent only because it holds a file of --include
		return lookInside
	}
	return unknown
}

func (p *planner) wasDirInUsersTree(dir *tree.File) bool {
	below := tree.Below(p.last.files, dir.Name)
	return p.wasInUsersTree(dir) || slices.ContainsFunc(below, func(f tree.File) bool { return p.wasInUsersTree(&f) })
}

// wasInUsersTree reports whether a recorded name has come from the user's tree, or has reached it.
func (p *planner) wasInUsersTree(old *tree.File) bool {
	if old.Layer != noLayer || old.Flags&replacesSent != 0 {
		return true
	}
	_, isRefused := p.refused[old.Name]
	return old.Flags&byLastCommand != 0 && p.isWrittenBack && !isRefused
}

// hasOutputs reports whether a recorded directory has files that the user's tree has never had.
func (p *planner) hasOutputs(dir *tree.File) bool {
	isOrHasOutput := func(f tree.File) bool {
		_, isRefused := p.refused[f.Name]
		hasUnrecorded := f.Type == tree.Directory && f.Stamp == 0 && !tree.IsInGit(f.Name)
		return isRefused || f.Flags&onlyHere != 0 || hasUnrecorded
	}
	return isOrHasOutput(*dir) || slices.ContainsFunc(tree.Below(p.last.files, dir.Name), isOrHasOutput)
}

// planRemoval plans to remove a name with everything in it. It also notes what else is lost that way: the
// outputs in a directory, or a refused change of the last command.
func (p *planner) planRemoval(old *tree.File) {
	p.removed = append(p.removed, old.Name)
	if old.Type == tree.Directory && p.hasOutputs(old) {
		p.clearedDirs = append(p.clearedDirs, old.Name)
	}
	sent := tree.Find(p.upload.Files, old.Name)
	involvesDir := sent != nil && (old.Type == tree.Directory || sent.Type == tree.Directory)
	if old.Layer != noLayer || !involvesDir {
		return
	}
	// A refused change cannot stay where the upload has a directory, or a file above it. Then it is lost.
	for _, f := range slices.Concat([]tree.File{*old}, tree.Below(p.last.files, old.Name)) {
		_, isRefused := p.refused[f.Name]
		p.hasLostChanges = p.hasLostChanges || (isRefused && f.Flags&byLastCommand != 0)
	}
}

// markIncomplete makes the next scan list a directory, see tree.Scan.
func (p *planner) markIncomplete(dir string) {
	if f := tree.Find(p.upload.Files, dir); f != nil {
		f.Stamp = 0
	}
}
