//go:build linux

package workerd

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/session"
)

// startWithStaleGrant grants lease 1 to a worker whose last renewal is older than the lease time. The
// leader answers no heartbeat by itself.
func startWithStaleGrant(t *testing.T, change ...func(*Config)) *fixture {
	t.Parallel()
	b := newFixture(t)
	b.IgnoreHeartbeats, b.Welcome.HeartbeatMs = true, time.Hour.Milliseconds()
	b.Welcome.LeaseTtlMs = 1
	b.start(change...)
	b.heard()
	b.until("the renewal is old", func() bool { return session.Boottime()-b.worker.session.Renewed() > time.Millisecond })
	b.grant(1, "ok")
	b.until("the build waits", func() bool { return b.hasLogged("job waits for a renewal") })
	return b
}

// renewingAck answers the first heartbeat, and raises the lease time so that this renewal is recent.
func renewingAck() *pb.HeartbeatAck {
	return &pb.HeartbeatAck{Seq: 1, LeaseTtlMs: time.Hour.Milliseconds()}
}

func (b *fixture) requireNoStart(want pb.OutcomeKind) {
	b.t.Helper()
	if o := b.result(1); o.Kind != want || o.Command != pb.CommandState_COMMAND_STATE_NOT_STARTED || len(b.script.started) > 0 {
		b.t.Errorf("%d builds have started, and the outcome is %v", len(b.script.started), o)
	}
}

func TestStaleGrantIsListedAndStartsAfterARenewal(t *testing.T) {
	b := startWithStaleGrant(t, func(c *Config) { c.OneJob = true })
	b.send(&pb.NodeMessage{HeartbeatAck: &pb.HeartbeatAck{HeartbeatMs: 60_000}}) // a shorter interval causes a heartbeat
	b.until("a heartbeat lists the lease", func() bool {
		_, running := b.Beats()
		return slices.Contains(running, 1)
	})
	if len(b.script.started) > 0 {
		t.Fatal("the build has started without a renewal")
	}
	b.send(&pb.NodeMessage{HeartbeatAck: renewingAck()})
	if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("outcome %v", o)
	}
}

func TestStaleGrantThatItsRenewalCancelsNeverStarts(t *testing.T) {
	b := startWithStaleGrant(t)
	b.send(&pb.NodeMessage{HeartbeatAck: renewingAck(), Stops: []*pb.Stop{{Lease: 1, Reason: pb.StopReason_STOP_CANCELLED}}})
	b.requireNoStart(pb.OutcomeKind_OUTCOME_CANCELLED)
	if log := b.sealed(1); log != "Building on w\nJob cancelled\n" {
		t.Errorf("log %q", log)
	}
}

func TestStaleGrantWhoseLeaseIsOverNeverStarts(t *testing.T) {
	b := startWithStaleGrant(t)
	b.send(&pb.NodeMessage{HeartbeatAck: renewingAck(), Stops: []*pb.Stop{{Lease: 1, Reason: pb.StopReason_STOP_FENCED}}})
	if log := b.sealed(1); !strings.Contains(log, "has ended this attempt's lease") || len(b.script.started) > 0 {
		t.Errorf("%d builds have started, and the log is %q", len(b.script.started), log)
	}
}

func TestShutdownReturnsAStaleGrant(t *testing.T) {
	for name, shutDown := range map[string]func(*Worker){"drain": (*Worker).Drain, "stop": (*Worker).Stop} {
		t.Run(name, func(t *testing.T) {
			b := startWithStaleGrant(t, func(c *Config) { c.DrainWait = deadline })
			shutDown(b.worker)
			b.requireNoStart(pb.OutcomeKind_OUTCOME_EVICTED)
			b.ack(1)
		})
	}
}

func TestHeartbeatsKeepUpWithAShortRenewalTimeout(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.Welcome.HeartbeatMs, b.Welcome.LeaseTtlMs = 1000*time.Hour.Milliseconds(), 5000*time.Hour.Milliseconds()
	b.start()
	b.grantWithKey(1, "wait", time.Hour.Milliseconds())
	b.until("a heartbeat", func() bool {
		count, _ := b.Beats()
		return count > 0
	})
	b.stop(1, pb.StopReason_STOP_FENCED)
}
