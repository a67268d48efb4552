package executor

import (
	"context"
	"io"

	"github.com/weirbuild/weir/proto/pb"
)

// scanned shows a build's output to Task.Disks, before any limit cuts it.
type scanned struct{ next Executor }

func (e scanned) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	return e.next.Run(ctx, t, t.Disks.ScanOutput(out))
}
