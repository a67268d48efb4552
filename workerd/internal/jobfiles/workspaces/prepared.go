package workspaces

import "github.com/weirbuild/weir/workerd/internal/dirs/nofollow"

// BeginPrepare reports whether the job's JobSpec.prepare command has to run. It does, unless it has
// already succeeded in the job's workspace.
func (a *Attempt) BeginPrepare() bool {
	return a == nil || a.workspace == nil || a.tracker.BeginPrepare(a.grant.Spec.GetPrepare())
}

// EndPrepare records in the job's workspace, if it has one, that the JobSpec.prepare command has
// succeeded.
func (a *Attempt) EndPrepare() {
	if a == nil || a.workspace == nil {
		return
	}
	root, err := nofollow.OpenRoot(a.workspace.Dir, a.workspace.dirName)
	if err != nil { // prepare has removed the checkout; the scan after the job reports that
		return
	}
	defer root.Close()
	a.tracker.EndPrepare(root, a.grant.Spec.GetPrepare())
}
