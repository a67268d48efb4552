package dirsync

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/gitindex"
)

// After a step of a CI job, git on the runner must say what it would say had the command run there. So a step's
// changes include what it has staged, and it must not lose a commit.

// StepChanges are the changes of a CI step, with the facts that decide whether they may come back.
type StepChanges struct {
	*Changes
	OtherHead string // see Tracker.FindOtherHead
	LostRef   string // see Tracker.FindLostRef
	// NewRepository is a .git that was not sent, that git does not ignore, and in which the job has committed; or "".
	NewRepository string
	// ClonedSubmodules are the submodules that the job has checked out itself. Changes leaves out their files.
	ClonedSubmodules []string
	// IndexErr says why it is unknown what a step in a workspace has staged. Later steps may still use that index.
	IndexErr error

	before []tree.File // the record when the job started
}

// SkipCaches makes scans leave out the new files that isCached accepts, even if git does not ignore them.
func (t *Tracker) SkipCaches(isCached func(name string) bool) { t.isCached = isCached }

// AcceptInputs makes the files that other jobs' artifacts have brought part of what the job gets, so that they are
// no changes. Call it before the job starts.
func (t *Tracker) AcceptInputs(root *os.Root, names []string) error {
	files := slices.Clone(t.files) // the upload keeps its own list
	for _, name := range names {
		if f := tree.Find(files, name); f != nil {
			f.Stamp = 0 // the stamp is the input's, but the digest is the upload's
		}
	}
	t.files = files
	files, _, err := t.scanAfterJob(root, t.openView(preferTexts(t.gitSettings, readFromDisk(root))))
	if err == nil {
		t.files = files
	}
	return err
}

// EndStep is EndJob for a CI step.
func (t *Tracker) EndStep(root *os.Root, clockDir string) (*StepChanges, error) {
	step := &StepChanges{OtherHead: t.FindOtherHead(root), LostRef: t.FindLostRef(root), before: t.files}
	sentGitDirs := t.ListGitDirs()
	staged, err := t.listStaged(root)
	if t.request.GetRules().GetIsStep() {
		staged = t.selectNewlyStaged(staged)
		step.IndexErr = err
		err = nil
	}
	if err == nil {
		step.Changes, err = t.endJob(root, clockDir, staged)
	}
	if err != nil {
		return nil, err
	}
	for _, c := range step.Commits {
		if !slices.Contains(sentGitDirs, c.GitDir) {
			step.NewRepository = c.GitDir
		}
	}
	step.Commits = nil
	step.leaveOutClonedSubmodules(root)
	return step, nil
}

// leaveOutClonedSubmodules drops the files of the submodules that the runner has not checked out, where git would
// neither list nor add them. Such a submodule at another commit than its repository records is an OtherHead.
func (s *StepChanges) leaveOutClonedSubmodules(root *os.Root) {
	if len(s.Written) == 0 {
		return
	}
	for _, prefix := range listRepositories(s.before) {
		if tree.Find(s.before, prefix+".gitmodules") == nil {
			continue
		}
		index, err := readSentIndex(s.before, prefix, readFromDisk(root))
		if err != nil { // the job has removed the repository
			continue
		}
		for _, e := range index.Entries {
			dir := prefix + e.Name
			if e.Mode() != gitindex.SubmoduleMode || tree.Find(s.before, dir+"/.git") != nil {
				continue
			}
			if commit := readClonedHead(root, dir); commit != "" && commit != fmt.Sprintf("%x", e.ID) {
				s.OtherHead = dir + "/HEAD"
			}
			count := len(s.Written)
			s.Written = slices.DeleteFunc(s.Written, func(e bundle.Entry) bool { return tree.IsWithin(e.Name, dir) })
			s.details.MadeDirs = slices.DeleteFunc(s.details.MadeDirs, func(name []byte) bool { return tree.IsWithin(string(name), dir) })
			if len(s.Written) < count {
				s.ClonedSubmodules = append(s.ClonedSubmodules, dir)
			}
		}
	}
}

// readClonedHead returns the commit of a submodule that git submodule update has cloned, or "".
func readClonedHead(root *os.Root, dir string) string {
	link, _ := readFromDisk(root)(dir + "/.git") // missing if the submodule is not checked out
	gitDir, isLink := strings.CutPrefix(strings.TrimSpace(string(link)), "gitdir: ")
	if !isLink {
		return ""
	}
	readInGitDir := func(name string) ([]byte, error) {
		return readFromDisk(root)(path.Join(dir, gitDir, strings.TrimPrefix(name, ".git/")))
	}
	return readHead(readInGitDir, "").commit
}

// HasAny reports whether git on the runner could notice the changes. New times and empty directories alone do not count.
func (s *StepChanges) HasAny() bool { return s.HasFiles() || len(s.details.Staged) > 0 }

// ListStaged returns the names whose entries in git's index the job has changed.
func (s *StepChanges) ListStaged() (names []string) {
	for _, f := range s.details.Staged {
		names = append(names, string(f.Name))
	}
	return names
}

// WithChanges returns a copy that has only a part of the changes.
func (s *StepChanges) WithChanges(part *Changes) *StepChanges {
	narrowed := *s
	narrowed.Changes = part
	return &narrowed
}

// SelectTracked returns the names that git tracked when the job started.
func (s *StepChanges) SelectTracked(root *os.Root, names []string) []string {
	view := newGitView(s.before, readFromDisk(root))
	hasIndex := len(listRepositories(s.before)) > 0 // otherwise any file may be tracked
	return deleteFromCopy(names, func(name string) bool { return hasIndex && !view.isTracked(name, false) })
}

// ListChangedModes returns the tracked files of which the job has changed the executable bit.
func (s *StepChanges) ListChangedModes(root *os.Root) (names []string) {
	for old, f := range tree.Diff(s.before, s.files) {
		hasOtherMode := old != nil && f != nil && old.Type == f.Type && old.IsExecutable != f.IsExecutable
		if hasOtherMode && !tree.IsInGit(f.Name) {
			names = append(names, f.Name)
		}
	}
	return s.SelectTracked(root, names)
}

// ListChangedSources returns pb.Outcome.ChangedSources. uploaded is the list of the job's upload.
func (s *StepChanges) ListChangedSources(uploaded []tree.File) *pb.ChangedSources {
	return listChangedSources(uploaded, s.before, s.files)
}

// Files returns the files of the record.
func (r *Record) Files() []tree.File { return r.files }
