package workspaces

import (
	"io"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// BeginPrepare reports whether the job's JobSpec.prepare command has to run. It does, unless it has
// already succeeded in the job's workspace, and no source that it has read has changed.
func (a *Attempt) BeginPrepare(log io.Writer) bool {
	if a == nil || a.workspace == nil {
		return true
	}
	isDue, changed := a.tracker.BeginPrepare(a.grant.Spec.GetPrepare())
	if changed != "" {
		a.workspace.tellUser(log, "prepare runs again, since %q has changed", changed)
	}
	return isDue
}

// EndPrepare records a run of the JobSpec.prepare command in the job's workspace, if it has one.
func (a *Attempt) EndPrepare(hasSucceeded bool, log io.Writer) {
	if a == nil || a.workspace == nil {
		return
	}
	root, err := nofollow.OpenRoot(a.workspace.Dir, a.workspace.dirName)
	if err != nil { // prepare has removed the checkout; the scan after the job reports that
		return
	}
	defer root.Close()
	if s := a.edits.Load(); s != nil { // an edit reads and changes the same record
		s.mu.Lock()
		defer s.mu.Unlock()
	}
	text := a.grant.Spec.GetPrepare()
	if why := a.tracker.EndPrepare(root, text, hasSucceeded); why != "" {
		dir, _ := jobkind.SplitPrepare(text)
		a.workspace.tellUser(logline.AfterOutput(log), "prepare will run again only if a file directly in %q changes, since %s", dir, why)
	}
}
