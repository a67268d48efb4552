package writeback

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/cli/internal/worktree/upload"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/layers"
)

// This file has the steps of a write-back that decide what to do with each single file. tree.Writer
// then makes the changes on disk.

// stagedFile is the job's version of a file or symlink, written under a temporary name in the
// working tree.
type stagedFile struct {
	tree.File
	temp     string
	blockers []*tree.Change // the removals that must be made before the file can take its place
	// change is nil if the working tree already has this version, or must keep its own.
	change *tree.Change
}

// applyWrites writes the job's new and changed files. It leaves deletions to applyRemovals, so that
// a moved file always exists under one of its names. Only deletions that block a write are made
// here.
func (w *writeBack) applyWrites(ctx context.Context, artifacts *bundle.Reader, c changeList) error {
	// Go backwards, so that a directory comes after its files.
	for _, name := range slices.Backward(c.removed) {
		if _, isReplaced := c.written[name]; isReplaced && !w.wasDir(name) {
			continue
		}
		change, err := w.planRemoval(name)
		if err != nil {
			return fmt.Errorf("delete %q: %w", name, err)
		}
		if change != nil {
			w.removals = append(w.removals, change)
		}
	}
	staged, err := w.stageFiles(ctx, artifacts, c.written)
	if err != nil {
		return err
	}
	if err := w.dateStagedFiles(ctx, staged); err != nil {
		return err
	}
	w.staged = append(w.staged, staged...)
	waiting, early, err := w.planWrites(staged)
	if err != nil {
		return err
	}
	if err := w.commitChanges(ctx, early, nil); err != nil {
		return err
	}
	for _, f := range waiting {
		if err := w.planWrite(f); err != nil {
			return err
		}
	}
	var writes []*tree.Change
	for _, f := range staged {
		if f.change != nil {
			writes = append(writes, f.change)
		}
	}
	// Files have been deleted to make room, so an interrupt must not prevent the writes.
	if len(early) > 0 {
		ctx = context.WithoutCancel(ctx)
	}
	return w.commitChanges(ctx, writes, c.written)
}

const changedMeanwhile = "you have changed it meanwhile"

// planRemoval returns the change that deletes name. It returns nil if the file is already gone, or
// must stay.
func (w *writeBack) planRemoval(name string) (*tree.Change, error) {
	sent := w.FindSent(name)
	if sent == nil || w.findObstacle(name) != "" {
		return nil, nil // this file was never uploaded from here
	}
	local, stat, err := w.ReadLocal(w.root, name)
	switch {
	case err != nil || local.Type == tree.Absent:
		return nil, err
	case !local.HasSameContent(sent):
		w.skipName(name, "the command has deleted it, but "+changedMeanwhile)
		return nil, nil
	case local.Type == tree.Directory:
	case w.isIgnored[name]:
		w.refuseName(name, "the command has deleted it, but git ignores it here"+w.mentionHolding(name))
		return nil, nil
	case w.movedTo[name] != "":
		w.skipName(name, w.describeIgnoredMove(name))
		return nil, nil
	default:
		w.removed[local.Digest] = removedFile{stat.Mode.Perm(), local.Flags}
	}
	return &tree.Change{Name: name, Old: stat}, nil
}

// stageFiles writes the job's files under temporary names, except those that must be refused. It
// creates symlinks last, so that no file can be written through one.
func (w *writeBack) stageFiles(
	ctx context.Context,
	artifacts *bundle.Reader,
	written map[string]bundle.Entry,
) (staged []*stagedFile, err error) {
	stageEntry := func(e *bundle.Entry, content io.Reader) error {
		name := strings.TrimPrefix(e.Name, layers.ChangedFiles+"/")
		if reason := w.findReasonToRefuse(name, e); reason != "" {
			w.refuseName(name, reason)
			return w.noteRefusedContent(name, content)
		}
		f := &stagedFile{File: layers.FileOf(e), temp: w.writer.NewTemp(name)}
		f.Name = name
		staged = append(staged, f)
		if err := w.createFile(f, e, content); err != nil {
			return fmt.Errorf("write %q: %w", name, err)
		}
		return nil
	}
	isWanted := func(name string) bool { return written[strings.TrimPrefix(name, layers.ChangedFiles+"/")].Name == name }
	err = artifacts.ReadFiles(ctx, isWanted, stageEntry)
	for _, name := range slices.Sorted(maps.Keys(written)) {
		e := written[name]
		if err == nil && e.Type == bundle.Symlink {
			err = stageEntry(&e, nil)
		}
	}
	return staged, err
}

// findReasonToRefuse returns why an entry must not be written to the working tree, or "". It checks
// only reasons that do not depend on what the write-back deletes.
func (w *writeBack) findReasonToRefuse(name string, e *bundle.Entry) string {
	switch {
	case e.Type == bundle.Symlink && !leadsIntoTree(name, e.Link):
		return fmt.Sprintf("it is a link to %q, which may lead out of your working tree", e.Link)
	case w.isIgnored[name]:
		return "git ignores it here" + w.mentionHolding(name) + w.adviseDownload()
	case w.movedTo[name] != "": // the command moved the file, and left a link in its place
		return w.describeIgnoredMove(name)
	case !bundle.IsSafeName(name):
		return w.findObstacle(name)
	}
	return ""
}

// mentionHolding returns the end of a message about an ignored name. During a live session, the
// name may instead be one that weir holds back from uploads.
func (w *writeBack) mentionHolding(name string) string {
	if w.unlisted[name] {
		return ", or weir holds it"
	}
	return ""
}

// createFile writes a staged file, with the line endings that the user's version has. content is
// nil for a symlink.
func (w *writeBack) createFile(f *stagedFile, e *bundle.Entry, content io.Reader) error {
	if f.Type == tree.Symlink {
		return w.root.Symlink(e.Link, f.temp)
	}
	mode := fs.FileMode(0o666)
	if f.IsExecutable {
		mode = 0o777
	}
	file, err := w.root.OpenFile(f.temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL|tree.LargeFile, mode&e.Mode|0o600)
	if err != nil {
		return err
	}
	sum := sha256.New()
	_, err = io.Copy(file, io.TeeReader(content, sum))
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	f.Digest = tree.Digest(sum.Sum(nil))
	earlier, isRenamed := w.removed[f.Digest]
	wasExecutable := earlier.mode&0o100 != 0
	if sent := w.FindSent(f.Name); sent != nil {
		earlier.flags = sent.Flags
	} else if isRenamed && wasExecutable == f.IsExecutable {
		err = w.root.Chmod(f.temp, earlier.mode|0o200)
	}
	f.Flags = earlier.flags & upload.IsConverted
	if err == nil && f.Flags != 0 {
		err = w.restoreLineEnds(f.temp)
	}
	return err
}

func (w *writeBack) restoreLineEnds(name string) error {
	text, err := w.root.ReadFile(name)
	if err != nil || bytes.Contains(text, []byte{0}) { // do not convert a file that has become binary
		return err
	}
	return w.root.WriteFile(name, upload.ToCRLF(text), 0o600)
}

// planReplacement returns the change that moves a staged file into place. It returns nil if the
// working tree already has that content, or must keep its own version.
func (w *writeBack) planReplacement(next *stagedFile) (*tree.Change, error) {
	name := next.Name
	sent := w.FindSent(next.Name)
	if reason := w.findObstacle(name); reason != "" {
		w.refuseName(name, reason)
		return nil, nil
	}
	local, stat, err := w.ReadLocal(w.root, name)
	change := &tree.Change{Name: name, Temp: next.temp, Old: stat}
	switch {
	case err != nil || local.HasSameContent(&next.File):
		return nil, err
	case local.Type == tree.Absent && (sent == nil || sent.Type == tree.Directory):
		return change, nil
	case local.Type == tree.Directory:
		w.refuseName(name, "it is a directory here, with files that the command did not get"+w.adviseDownload())
		return nil, nil
	case sent == nil || !local.HasSameContent(sent):
		w.skipName(name, changedMeanwhile+w.adviseDownload())
		return nil, nil
	case local.Type != tree.Regular || next.Type != tree.Regular:
		return change, nil
	}
	mode := stat.Mode.Perm()
	if next.IsExecutable && !local.IsExecutable {
		mode |= mode & 0o444 >> 2
	} else if local.IsExecutable && !next.IsExecutable {
		mode &^= 0o111
	}
	if w.root.Lchown(next.temp, int(stat.UID), int(stat.GID)) != nil {
		// This user may not set the owner, so try to keep at least the group.
		_ = w.root.Lchown(next.temp, -1, int(stat.GID))
	}
	return change, w.root.Chmod(next.temp, mode)
}

// commitChanges applies changes on disk, and records each as deleted, made, changed or skipped.
func (w *writeBack) commitChanges(ctx context.Context, changes []*tree.Change, written map[string]bundle.Entry) error {
	err := w.writer.Apply(ctx, changes)
	for _, c := range changes {
		switch {
		case c.Old.Mode.IsDir(): // a directory stays if it has other files; nothing is recorded here
		case !c.IsDone && err == nil:
			w.skipName(c.Name, changedMeanwhile)
		case !c.IsDone:
		case c.Temp == "":
			w.Deleted = append(w.Deleted, c.Name)
		case c.Old == tree.Stat{}:
			w.Made = append(w.Made, c.Name)
		default:
			w.Changed = append(w.Changed, c.Name)
		}
		if c.IsDone && c.Temp != "" {
			w.noteMode(c.Name, written[c.Name])
		}
	}
	return err
}

// noteMode records a changed executable bit if git ignores file modes in that repository.
func (w *writeBack) noteMode(name string, e bundle.Entry) {
	sent := w.FindSent(name)
	wasExecutable := sent != nil && sent.IsExecutable
	isExecutable := layers.FileOf(&e).IsExecutable
	if isExecutable != wasExecutable && gitexport.IgnoresModes(w.Repositories(), name) {
		w.isExecutable[name] = isExecutable
	}
}

// leadsIntoTree reports whether a symlink's target is inside the working tree, and not in a .git.
func leadsIntoTree(name, target string) bool {
	// A ".." after a path element may lead further up than it seems, because that element may be a
	// symlink.
	climbsLate := strings.Count(path.Clean(target), "..") != strings.Count(target, "..")
	inTree := path.Join(path.Dir(name), target)
	staysInside := inTree == "." || bundle.IsSafeName(inTree)
	return !path.IsAbs(target) && !climbsLate && staysInside
}
