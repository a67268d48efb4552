package executor

import (
	"context"
	"io"

	"github.com/weirbuild/weir/proto/pb"
)

// scanned lets Task.Disks scan a build's output for signs of a full or broken disk, before the log
// limit cuts the output.
type scanned struct{ next Executor }

func (e scanned) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	return e.next.Run(ctx, t, t.Disks.ScanOutput(out))
}
