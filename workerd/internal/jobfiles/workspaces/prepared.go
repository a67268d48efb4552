package workspaces

import (
	"io"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/logline"
)

// BeginPrepare reports whether the job's JobSpec.prepare command has to run. It does, unless it has
// already succeeded in the job's workspace, and the sources that it depends on are unchanged. If it is due, the
// caller must call end after the run.
func (a *Attempt) BeginPrepare(log io.Writer) (isDue bool, end func(hasSucceeded bool)) {
	if a == nil || a.workspace == nil {
		return true, func(bool) {}
	}
	isDue, why := a.tracker.BeginPrepare(a.grant.Spec.GetPrepare())
	if !isDue {
		return false, nil
	}
	if why != "" {
		a.workspace.tellUser(log, "prepare runs again, since %s", why)
	}
	root, err := nofollow.OpenRoot(a.workspace.Dir, a.workspace.dirName)
	if err != nil { // the script cannot start either, and reports that
		return true, func(bool) {}
	}
	defer root.Close()
	if s := a.edits.Load(); s != nil { // an edit changes the same record
		s.mu.Lock()
		defer s.mu.Unlock()
	}
	endWatch := a.tracker.WatchReads(root)
	return true, func(hasSucceeded bool) { a.endPrepare(hasSucceeded, endWatch(), log) }
}

// endPrepare records a run of the JobSpec.prepare command in the job's workspace.
func (a *Attempt) endPrepare(hasSucceeded bool, isSeenRead map[string]bool, log io.Writer) {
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
	if why := a.tracker.EndPrepare(root, text, hasSucceeded, isSeenRead); why != "" {
		dir, _ := jobkind.SplitPrepare(text)
		a.workspace.tellUser(logline.AfterOutput(log), "prepare will run again only if a file directly in %q changes, since %s", dir, why)
	}
}
