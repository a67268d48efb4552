package cli

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// liveOptions say whether a command follows the edits of the working tree.
type liveOptions struct {
	isAsked bool // by --live
	isShell bool // which follows them if it can
}

// checkSecrets refuses --live for a job that gets no input.
func (o *liveOptions) checkSecrets(run *attachedJob) error {
	if o.isAsked && len(run.secrets) > 0 && !run.request.Spec.AllowShell {
		return usageError("a job with secrets gets no edits: leave out --live, or add --allow-shell, which trusts the nodes with the secrets")
	}
	return nil
}

// addToJob is called once the job has its source and its workspace. A job with --live waits for a worker that takes edits.
func (o *liveOptions) addToJob(e *env, run *attachedJob, files *fileOptions) {
	switch {
	case o.isAsked, o.isShell && files.pool.GetTakesEdits():
		run.request.Spec.Workspace.FollowsEdits = true
		run.followed = files.sent
	case o.isShell:
		e.printStatus("warning: this shell does not follow your edits, since pool %s has an older node or worker, or no worker", files.pool.GetName())
	}
}

// reportUnseenEdits says which edits a finished command has not got. It must come before the write-back, whose files are no edits.
func (o *liveOptions) reportUnseenEdits(ctx context.Context, e *env, run *attachedJob, job *pb.Job, files *fileOptions) {
	if job == nil || !run.hasStarted.Load() || job.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_CANCELLED {
		return
	}
	edited, err := files.sent.ListEdits(ctx)
	edited = slices.DeleteFunc(edited, func(name string) bool { return e.isOwnOutput(filepath.Join(files.tree.top, name)) })
	switch {
	case ctx.Err() != nil:
	case err != nil:
		e.printStatus("cannot tell whether the command has missed edits: %s", errorMessage(err))
	case len(edited) == 0:
	case o.isAsked || o.isShell:
		e.printStatus("the command did not get your edits of %s", listNames(edited))
	default:
		e.printStatus("the command did not see your later edits of %s; --live sends them", listNames(edited))
	}
}

// isOwnOutput reports whether the output or the errors of this process go to a file.
func (e *env) isOwnOutput(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && slices.ContainsFunc([]io.Writer{e.stdout, e.stderr}, func(w io.Writer) bool {
		file, isFile := w.(*os.File)
		if !isFile {
			return false
		}
		own, err := file.Stat()
		return err == nil && os.SameFile(info, own)
	})
}
