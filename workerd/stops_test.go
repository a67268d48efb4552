//go:build linux

package workerd

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/internal/testenv"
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

// A leader of release 0.9.0 sends such messages, and never repeats the stop.
func TestCancellationInTheMessageOfItsGrantStopsTheJob(t *testing.T) {
	b := newFixture(t)
	b.start()
	spec, err := proto.Marshal(&pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"wait"}}}})
	testenv.Must(t, err)
	b.send(&pb.NodeMessage{
		Grants: []*pb.Grant{{Lease: 1, Job: 101, Attempt: 1, Pool: "p", Spec: spec}},
		Stops:  []*pb.Stop{{Lease: 1, Reason: pb.StopReason_STOP_CANCELLED}},
	})
	if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_CANCELLED {
		t.Errorf("outcome %v", o)
	}
}
