package jobdir

import (
	"context"
	"fmt"
	"io"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// isRepeatable reports whether a job may be run again without anybody asking for that. One that a person may
// have typed into, or that works in a kept directory, may not. Nor may one with a concurrency key, such as a deployment.
func isRepeatable(t executor.Task) bool {
	spec := t.Spec
	return t.MayRepeat && t.IsRepeatable() && !spec.GetAllowShell() && spec.GetReopens() == 0 && spec.GetConcurrency().GetKey() == ""
}

// findFullDisk returns a directory on the full disk on which a build has failed, or "".
func (a *Attempt) findFullDisk(ctx context.Context, outcome *pb.Outcome, err error) string {
	hasFailed := err != nil || outcome.GetKind() == pb.OutcomeKind_OUTCOME_FAILED
	if !hasFailed || ctx.Err() != nil {
		return ""
	}
	a.Task.Disks.NoteUse(a.Dir)
	return a.Task.Disks.FindFullDisk(err)
}

func writeLine(out io.Writer, line string) {
	_, _ = fmt.Fprintln(out, "\n"+line) // the last line reports a broken log
}
