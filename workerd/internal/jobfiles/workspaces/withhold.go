package workspaces

import (
	"fmt"
	"io"
	"slices"

	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/dirsync"
)

// Changes that are not written back to the user's tree may still have been typed by hand. So they
// are stored with the job, for "weir job download".

// withholdChanges stores the files that a job has written, and the names of those that it has
// deleted, for download only. It returns the end of a message that says where they are, or "" if
// nothing was stored.
func (a *Attempt) withholdChanges(changes *dirsync.Changes, end WorkspaceEnd) string {
	changes, _ = a.tracker.SplitSecret(changes)
	if len(changes.Written)+len(changes.Deleted) == 0 || !a.workspace.storeForDownload(changes, end) {
		return ""
	}
	dir := layers.ChangedFiles
	if len(changes.Deleted) > 0 {
		dir = layers.ChangesDir
	}
	return fmt.Sprintf("; weir job download %d has them in %s", a.grant.Proof.GetJob(), dir)
}

// withholdCommits stores the git commits and stashes that a user made interactively, for download
// only. Those made by a script are dropped.
func (a *Attempt) withholdCommits(changes *dirsync.Changes, end WorkspaceEnd, log io.Writer) {
	w := a.workspace
	spec := a.grant.Spec
	isByHand := spec.GetTerminal() != nil || w.request.GetFollowsEdits() || a.hasBeenJoined()
	if len(changes.Commits) == 0 || !isByHand || !w.request.WriteBack {
		changes.Commits = nil
		return
	}
	hasFiles := slices.ContainsFunc(changes.Commits, func(c dirsync.Commits) bool { return len(c.Files) > 0 })
	// If w.changes is nil, the other changes are empty or must not be stored, so store only the
	// commits.
	canStore := hasFiles && (w.changes != nil || w.storeForDownload(&dirsync.Changes{Commits: changes.Commits}, end))
	for _, commits := range changes.Commits {
		if canStore && len(commits.Files) > 0 {
			w.tellUser(log,
				"commits and stashes do not come back; weir job download %d has them in %q (see docs/reference/exec.md)",
				a.grant.Proof.GetJob(), commits.StoredDir())
		} else {
			w.tellUser(log, "warning: the command's commits and stashes in %q do not come back, and could not be stored", commits.GitDir)
		}
	}
}

// storeForDownload marks changes to be stored for download only. It reports false if the way in
// which the job ended allows nothing to be stored.
func (w *openWorkspace) storeForDownload(changes *dirsync.Changes, end WorkspaceEnd) bool {
	kind := end.Outcome.GetKind()
	hasResult := kind == pb.OutcomeKind_OUTCOME_SUCCEEDED || kind == pb.OutcomeKind_OUTCOME_FAILED || kind == pb.OutcomeKind_OUTCOME_TIMED_OUT
	if !hasResult && !end.IsRescuable {
		return false
	}
	w.changes = changes
	w.isWithheld = true
	w.isRescued = !hasResult
	return true
}
