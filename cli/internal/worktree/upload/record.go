package upload

import (
	"github.com/weirbuild/weir/cli/internal/worktree/gitexport"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/layers"
)

// Record lists the files that a job has got: those of the upload, and later those of live edits. Only its
// methods change it. Callers must not change the lists that it returns, which later changes leave as they are.
type Record struct {
	files, gitFiles []tree.File
	repositories    []gitexport.Repository
	keptTimes       map[string]int64
}

// Files returns the files outside .git, as they were sent.
func (r *Record) Files() []tree.File { return r.files }

// GitFiles returns the files of the git export, as they were sent.
func (r *Record) GitFiles() []tree.File { return r.gitFiles }

// Repositories returns the tree's git repositories at its last full listing.
func (r *Record) Repositories() []gitexport.Repository { return r.repositories }

// KeptTimes returns the times of the sources in layers.Report.Kept, which the workspace may have from an earlier session.
func (r *Record) KeptTimes() map[string]int64 { return r.keptTimes }

// NoteFiles records that the job has got changes outside .git. It sorts them.
func (r *Record) NoteFiles(changes []tree.File) { r.files = tree.Patch(r.files, changes) }

// NoteGitFiles is like NoteFiles, for the git export.
func (r *Record) NoteGitFiles(changes []tree.File) { r.gitFiles = tree.Patch(r.gitFiles, changes) }

// NoteRepositories records the repositories that a view has found in its last full listing.
func (r *Record) NoteRepositories(v *View) { r.repositories = v.Repositories }

// NoteKeptTimes replaces KeptTimes with those of the command that has begun the workspace's session.
func (r *Record) NoteKeptTimes(times map[string]int64) { r.keptTimes = times }

// DigestFiles identifies the sent files outside .git, whatever their layers are.
func (r *Record) DigestFiles() string { return layers.Digest(r.files) }

// FindSent returns a file as it was uploaded, or nil.
func (r *Record) FindSent(name string) *tree.File {
	f := tree.Find(r.files, name)
	if f == nil || f.Type == tree.Absent {
		return nil
	}
	return f
}
