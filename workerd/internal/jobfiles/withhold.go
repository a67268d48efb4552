package jobfiles

import (
	"fmt"
	"io"
	"slices"

	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/workspace"
)

// Work that does not come back may be typed by hand. So it is stored with the job, but not for write-back.

// withholdChanges stores the files that a job has written, and the names of those that it has deleted. It returns words that say so.
func (a *Attempt) withholdChanges(changes *workspace.Changes, end WorkspaceEnd) string {
	if len(changes.Written)+len(changes.Deleted) == 0 || !a.workspace.storeForDownload(changes, end) {
		return ""
	}
	dir := layers.ChangedFiles
	if len(changes.Deleted) > 0 {
		dir = layers.ChangesDir
	}
	return fmt.Sprintf("; weir job download %d has them in %s", a.grant.Proof.GetJob(), dir)
}

// withholdCommits stores the commits and stashes that a person has made. Those of a script are dropped.
func (a *Attempt) withholdCommits(changes *workspace.Changes, end WorkspaceEnd, log io.Writer) {
	w, spec := a.workspace, a.grant.Spec
	isByHand := spec.GetTerminal() != nil || w.request.GetFollowsEdits()
	if len(changes.Commits) == 0 || !isByHand || !w.request.WriteBack {
		changes.Commits = nil
		return
	}
	hasFiles := slices.ContainsFunc(changes.Commits, func(c workspace.Commits) bool { return len(c.Files) > 0 })
	// If nothing else is stored, the other changes are none or must not be.
	canStore := hasFiles && (w.changes != nil || w.storeForDownload(&workspace.Changes{Commits: changes.Commits}, end))
	for _, commits := range changes.Commits {
		if canStore && len(commits.Files) > 0 {
			w.tellUser(log, "commits and stashes do not come back; weir job download %d has them in %q (see docs/reference/exec.md)", a.grant.Proof.GetJob(), commits.StoredDir())
		} else {
			w.tellUser(log, "warning: the command's commits and stashes in %q do not come back, and could not be stored", commits.GitDir)
		}
	}
}

// storeForDownload reports whether a job that has ended in this way can still store anything.
func (w *openWorkspace) storeForDownload(changes *workspace.Changes, end WorkspaceEnd) bool {
	kind := end.Outcome.GetKind()
	hasResult := kind == pb.OutcomeKind_OUTCOME_SUCCEEDED || kind == pb.OutcomeKind_OUTCOME_FAILED || kind == pb.OutcomeKind_OUTCOME_TIMED_OUT
	if !hasResult && !end.IsRescuable {
		return false
	}
	w.changes, w.isWithheld, w.isRescued = changes, true, !hasResult
	return true
}
