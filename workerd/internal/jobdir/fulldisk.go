package jobdir

import (
	"context"
	"fmt"
	"io"

	"github.com/weirbuild/weir/proto/pb"
)

const madeRoomLine = "The disk was full, so this worker has removed old results and caches."

// makeRoomAfterFailure prunes caches if the build has failed while a disk was full. It reports
// whether that freed space.
func (a *Attempt) makeRoomAfterFailure(ctx context.Context, outcome *pb.Outcome, err error) bool {
	hasFailed := err != nil || outcome.GetKind() == pb.OutcomeKind_OUTCOME_FAILED
	if !hasFailed || ctx.Err() != nil {
		return false
	}
	a.Task.Disks.NoteUse(a.Dir)
	fullDir := a.Task.Disks.FindFullDisk(err)
	if fullDir == "" {
		return false
	}
	a.caches.NoteFullDisk()
	return a.Task.Disks.MakeRoom(ctx, fullDir)
}

func writeLine(out io.Writer, line string) {
	_, _ = fmt.Fprintln(out, "\n"+line) // a broken log is reported when its last line is written
}
