package dirsync

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/gitindex"
)

// All commands in a directory share its .git. So that a command which joins a shell finds the user's
// index and refs there, the shell's own can be set aside, and put back later.

// maxIndexBytes is enough for the index of two million files.
const maxIndexBytes = 256 << 20

// gitDifference is what the commands have changed in the index and the refs of one repository.
type gitDifference struct {
	prefix string

	hasOtherIndex bool
	entryNames    []string // the files whose entries differ; empty if the index has an unknown format
	index         []byte   // the content of the commands' index; nil: they have removed it
	indexTime     time.Time

	refs      refValues // the commands' values of the refs that differ
	usersRefs refValues
}

// compareGit returns the repositories whose index or refs differ from the user's.
func (t *Tracker) compareGit(root *os.Root) (differences []*gitDifference, err error) {
	for _, prefix := range listRepositories(t.files) {
		d := &gitDifference{prefix: prefix}
		if err := d.compareIndex(root, t.files, t.startedAt); err != nil {
			return nil, err
		}
		onDisk, err := readRefsOnDisk(root, prefix)
		if err != nil {
			return nil, err
		}
		sent := t.readSentRefs(prefix)
		d.refs = onDisk.selectDiffering(sent)
		d.usersRefs = sent.selectDiffering(onDisk)
		if d.hasOtherIndex || len(d.refs) > 0 {
			differences = append(differences, d)
		}
	}
	return differences, nil
}

func (d *gitDifference) compareIndex(root *os.Root, files []tree.File, startedAt int64) error {
	disk := tree.NewCursor(root)
	defer disk.Close()
	name := d.prefix + ".git/index"
	stat, err := disk.Stat(name)
	switch {
	case tree.IsGone(err):
		d.hasOtherIndex = true
		return nil
	case err != nil || stat.Changed < startedAt:
		return err
	case stat.Size > maxIndexBytes:
		return fmt.Errorf("%s is too large", name)
	}
	sent, err := readSentIndex(files, d.prefix, readFromDisk(root))
	if err != nil {
		return err
	}
	d.indexTime = time.Unix(0, stat.Modified)
	if d.index, err = tree.ReadFile(root, name, maxIndexBytes); err != nil {
		return err
	}
	onDisk, err := gitindex.Parse(d.index)
	if err == nil {
		d.entryNames = onDisk.ListDifferences(sent)
	}
	d.hasOtherIndex = err != nil || len(d.entryNames) > 0
	return nil
}

// DescribeGitDifference returns a warning if git's index or refs differ from the user's, or else "".
func (t *Tracker) DescribeGitDifference(root *os.Root) (string, error) {
	what, err := t.NameGitDifference(root)
	if what == "" {
		return "", err
	}
	return formatDifference(what, "another command that still runs there has changed that; undo it there"), nil
}

// NameGitDifference names what differs from the user's index and refs, or returns "".
func (t *Tracker) NameGitDifference(root *os.Root) (string, error) {
	differences, err := t.compareGit(root)
	if len(differences) == 0 {
		return "", err
	}
	var hasOtherIndex bool
	var entryNames, refNames, parts []string
	for _, d := range differences {
		hasOtherIndex = hasOtherIndex || d.hasOtherIndex
		for _, name := range d.entryNames {
			entryNames = append(entryNames, d.prefix+name)
		}
		for _, name := range slices.Sorted(maps.Keys(d.refs)) {
			refNames = append(refNames, d.prefix+name)
		}
	}
	if len(entryNames) > 0 {
		parts = append(parts, "what is staged of "+listFirstNames(entryNames))
	} else if hasOtherIndex {
		parts = append(parts, "git's index")
	}
	if len(refNames) > 0 {
		parts = append(parts, listFirstNames(refNames))
	}
	return strings.Join(parts, ", and in "), nil
}

// SetGitAside gives the directory the user's index and refs, and keeps those of the commands for
// PutGitBack. Call PutGitBack also after an error. scratchDir and owner are as for ApplyEdit.
func (t *Tracker) SetGitAside(root *os.Root, scratchDir string, owner *bundle.Owner) (err error) {
	if t.HasGitAside() {
		return nil
	}
	if t.gitAside, err = t.compareGit(root); err != nil {
		return err
	}
	e := t.newEditor(root, scratchDir, owner)
	defer e.disk.Close()
	for _, d := range t.gitAside {
		if d.hasOtherIndex {
			err = errors.Join(err, e.replaceIndex(d.prefix))
		}
		err = errors.Join(err, e.updateRefs(d.prefix, d.usersRefs))
	}
	return err
}

// HasGitAside reports whether there is anything for PutGitBack to do.
func (t *Tracker) HasGitAside() bool { return len(t.gitAside) > 0 }

// PutGitBack undoes SetGitAside. A ref that a command has moved meanwhile stays, since it may name new commits.
func (t *Tracker) PutGitBack(root *os.Root, scratchDir string, owner *bundle.Owner) (err error) {
	e := t.newEditor(root, scratchDir, owner)
	defer e.disk.Close()
	for _, d := range t.gitAside {
		err = errors.Join(err, e.putIndexBack(d), e.putRefsBack(d))
	}
	t.gitAside = nil
	return err
}

func (e *editor) putIndexBack(d *gitDifference) error {
	name := d.prefix + ".git/index"
	switch {
	case !d.hasOtherIndex:
		return nil
	case d.index == nil:
		return e.removeFromGit(name)
	}
	staged, err := e.stageContent(d.index)
	if err != nil {
		return err
	}
	// Keep the time: git trusts the entry of a file only if that file is older than the index.
	if err := os.Chtimes(staged, d.indexTime, d.indexTime); err != nil {
		return err
	}
	return e.moveStaged(staged, name)
}

func (e *editor) putRefsBack(d *gitDifference) error {
	onDisk, err := readRefsOnDisk(e.root, d.prefix)
	if err != nil {
		return err
	}
	maps.DeleteFunc(d.refs, func(name, _ string) bool { return onDisk[name] != d.usersRefs[name] })
	return e.updateRefs(d.prefix, d.refs)
}
