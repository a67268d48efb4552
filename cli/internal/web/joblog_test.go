package web

import (
	"context"
	"testing"

	"github.com/weirbuild/weir/cli/internal/web/logview"
	"github.com/weirbuild/weir/proto/pb"
)

// oneLog is a fake cluster that serves a single log.
type oneLog string

func (l oneLog) Tail(_ context.Context, _ *pb.ReadLogRequest, each func(*pb.LogData) error) error {
	return each(&pb.LogData{Data: []byte(l), Complete: true})
}

// A line that begins while others are being sent must not be skipped, or its rest would never be shown.
func TestRenderLinesKeepsLineStartedMeanwhile(t *testing.T) {
	all := logview.New(1 << 20)
	defer all.Close()
	log := all.Open(oneLog("one\ntw"), 1, &pb.Attempt{Number: 1}, nil)
	defer log.Release()
	log.WaitIndexed(t.Context())
	before := logview.State{Lines: 1, Bytes: 4, Indexed: true}
	if data, next, err := renderLines(t.Context(), log, before, 1, 1, 10); next != 2 || err != nil {
		t.Errorf("after %s comes line %d, %v; want 2", data, next, err)
	}
}
