package health

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func TestStatusWaitsOnlyForNodesThatMayBeBusy(t *testing.T) {
	members := []*pb.Member{
		{Address: "heard", Health: "ok", LastContactMs: 100},
		{Address: "stalling", Health: "silent", LastContactMs: 3000},
		{Address: "gone", Health: "silent", LastContactMs: 60_000},
		{Address: "never heard", Health: "silent"},
	}
	reports := []client.NodeReport{{Address: "leader", Status: &pb.NodeStatus{NodeId: "1", State: "leader", Members: members}}}
	for _, m := range members {
		reports = append(reports, client.NodeReport{Address: m.Address, Err: errors.New("late")})
	}
	if got := listPossiblyBusy(reports); !slices.Equal(got, []string{"heard", "stalling"}) {
		t.Errorf("with a leader, weir waits for %q", got)
	}
	if got := listPossiblyBusy(reports[1:]); len(got) != len(members) {
		t.Errorf("without any answer, weir waits for %q", got)
	}
}

func TestStatusNamesDeadWorkers(t *testing.T) {
	death := &pb.WorkerDeath{SilentMs: 90_000}
	remarks := DescribeDeadWorkers([]*pb.Worker{
		{Pool: "linux", Name: "w1", Death: death}, {Pool: "linux", Name: "w2", State: "disconnected"}, {Pool: "linux", Name: "w3", Death: death},
		{Pool: "arm", Name: "a1", Death: death},
	})
	text := strings.Join(remarks, "\n")
	for _, want := range []string{"worker a1 of pool arm has died", "for 1m30s", "'weir worker forget arm a1'", "2 workers of pool linux", ": w1, w3."} {
		if len(remarks) != 2 || !strings.Contains(text, want) {
			t.Errorf("the remarks lack %q:\n%s", want, text)
		}
	}
}

func TestPoolWithoutReadyWorkerIsNamedIfJobsWait(t *testing.T) {
	for _, c := range []struct {
		state              string
		queued, unrunnable int64
		isNamed            bool
	}{
		{statename.WorkerDisconnected, 2, 0, true},
		{statename.WorkerPaused, 2, 0, true},
		{statename.WorkerNotReady, 3, 1, true},
		{statename.WorkerDisconnected, 0, 0, false},
		{statename.WorkerDisconnected, 2, 2, false}, // those jobs have a remark of their own
		{statename.WorkerReady, 2, 0, false},
		{statename.WorkerAwaited, 2, 0, false},
	} {
		workers := []*pb.Worker{{Pool: "linux", State: c.state}, {Pool: "other", State: statename.WorkerReady}}
		got := strings.Join(describeUnreadyPool(&pb.Pool{Name: "linux", Queued: c.queued, Unrunnable: c.unrunnable}, workers), "")
		if (got != "") != c.isNamed || (c.isNamed && !strings.Contains(got, "pool linux has no ready worker, and 2 jobs wait")) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
