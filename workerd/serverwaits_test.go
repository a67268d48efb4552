//go:build linux

package workerd

import (
	"context"
	"io"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

// askServer waits for a server that always has a trouble.
func askServer(ctx context.Context, trouble outage.Trouble) error {
	return outage.Waiter{Subject: "app"}.Do(ctx, io.Discard, func(context.Context) error {
		return &outage.Error{Service: "git server forge", Err: syscall.ECONNREFUSED, Trouble: trouble, Final: jobfault.Failed("cannot read app")}
	})
}

func TestLackOfAccessIsReported(t *testing.T) {
	b := newFixture(t)
	b.start()
	b.grant(1, "no host key")
	if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_FAILED || o.MachineFault != pb.MachineFault_MACHINE_FAULT_NO_ACCESS {
		t.Errorf("the report is %v", o)
	}
}

func TestMoveEndsOnlyJobThatHasNotStarted(t *testing.T) {
	testenv.Slow(t, "waits 15 s")
	t.Parallel()
	b := newFixture(t)
	b.start()
	b.grant(2, "cut off after start")
	b.grant(3, "cut off")
	for {
		m := testenv.Receive(t, b.Ups)
		if movable := m.Status.GetMovable(); len(movable) > 0 {
			if !slices.Equal(movable, []uint64{3}) {
				t.Fatalf("leases %v are movable", movable)
			}
			b.send(&pb.NodeMessage{Moves: []uint64{2, 3}})
		}
		if len(m.Finished) == 0 {
			continue
		}
		f, servers := m.Finished[0], b.worker.awaited.ListRecent()
		if o := f.Outcome; f.Lease != 3 || o.Kind != pb.OutcomeKind_OUTCOME_EVICTED || o.Command != pb.CommandState_COMMAND_STATE_NOT_STARTED ||
			o.ServerWait.GetLimitMs() != outage.DefaultLimit.Milliseconds() || !slices.Equal(servers, []string{"git server forge"}) {
			t.Errorf("the report is %v, and the awaited servers are %q", f, servers)
		}
		return
	}
}

func TestServerWaitReachesNextWorker(t *testing.T) {
	want := outage.WaitPolicy{Subject: 7, Limit: time.Minute, HasWorked: true, IsPublic: true}
	left := describeMove(&outage.MovedError{Policy: want})
	watch := new(Worker).newWaitWatch(&pb.Grant{ServerWaits: []*pb.ServerWait{left.Wait}})
	if !slices.Equal(watch.Earlier, []outage.WaitPolicy{want}) {
		t.Errorf("the next worker has %+v, want %+v", watch.Earlier, want)
	}
}
