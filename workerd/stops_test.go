//go:build linux

package workerd

import (
	"testing"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
)

func TestRepeatedCancellationKeepsTheGracePeriod(t *testing.T) {
	b := newFixture(t)
	b.start()
	b.grant(1, "stubborn")
	b.runs(1)
	for range 3 {
		b.stop(1, pb.StopReason_STOP_CANCELLED)
	}
	b.heard()
	if a, ok := b.worker.table.findAttempt(1); !ok || syncs.IsClosed(a.kill) {
		t.Error("the job was killed")
	}
	b.stop(1, pb.StopReason_STOP_FENCED)
}
