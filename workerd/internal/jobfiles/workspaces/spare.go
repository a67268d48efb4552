package workspaces

import (
	"context"
	"io/fs"

	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// A command in a tree's spare workspace may build something that the main workspace has in an older version. The
// client then gives the main one up, unless the worker reports that the command has written no ignored file.

// ReportStart is called after prepare, just before the command starts. A nil Attempt ignores it.
func (a *Attempt) ReportStart() {
	if a == nil || a.workspace == nil {
		return
	}
	w := a.workspace
	if rules := w.request.Rules; !rules.GetIsSpare() || rules.GetIsHook() {
		return
	}
	if now, err := filetimes.Now(w.copy.Dir); err == nil {
		w.preparedAt, _ = filetimes.AwaitTime(context.Background(), w.copy.Dir, now+1) // after an error, nothing is reported
	}
}

// reportOutputs is called after the last scan.
func (a *Attempt) reportOutputs() {
	w := a.workspace
	if w.preparedAt == 0 {
		return
	}
	root, err := nofollow.OpenRoot(w.Dir, w.dirName)
	if err != nil {
		return
	}
	defer root.Close()
	err = tree.Walk(root, func(_ tree.Dir, name string, stat tree.Stat) error {
		isWritten := !stat.Mode.IsDir() && stat.Changed >= w.preparedAt
		if isWritten && !tree.IsInGit(name) && !a.tracker.Has(name) {
			return fs.ErrExist
		}
		return nil
	})
	w.Report(&pb.WorkspaceReport{HasNoOutputs: err == nil})
}
