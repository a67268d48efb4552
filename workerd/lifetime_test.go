//go:build linux

package workerd

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

// startWithLifetime starts a worker, and waits for its session.
func startWithLifetime(t *testing.T, l Lifetime, change ...func(*Config)) *fixture {
	b := newFixture(t)
	b.start(append([]func(*Config){func(c *Config) { c.Lifetime, c.DrainWait = l, deadline }}, change...)...)
	return b
}

// confirmLeave waits for the worker's request to leave, and answers it.
func (b *fixture) confirmLeave() {
	b.t.Helper()
	for over := time.After(deadline); ; {
		select {
		case m := <-b.Ups:
			if m.Leave {
				b.send(&pb.NodeMessage{Forgotten: true})
				return
			}
		case <-over:
			b.t.Fatal("the worker does not ask to leave")
		}
	}
}

func (b *fixture) mustStop() {
	b.t.Helper()
	if err := b.stopped(); err != nil || b.worker.Restart() {
		b.t.Fatalf("the worker ended with %v; restart: %v", err, b.worker.Restart())
	}
}

func TestOneJobWorkerReturnsASecondJobAndAwaitsDelivery(t *testing.T) {
	b := startWithLifetime(t, Lifetime{OneJob: true, ForgetOnExit: true}, func(c *Config) { c.DrainWait = 0 })
	if limit := (host{b.worker}).Status().GetMaxJobs(); limit != 1 {
		t.Errorf("it asks for %d jobs", limit)
	}
	b.grant(1, "wait")
	b.grant(2, "ok")
	if o := b.result(2); o.Kind != pb.OutcomeKind_OUTCOME_EVICTED {
		t.Errorf("second job: %v", o)
	}
	b.ack(2)
	b.runs(1)
	close(b.script.release)
	if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || len(b.script.started) > 0 {
		t.Errorf("first job: %v; %d more have started", o, len(b.script.started))
	}
	b.ack(1)
	b.confirmLeave()
	b.mustStop()
	if _, ok := b.logs.CompleteLog(1); !ok || len(b.Hellos) > 0 {
		t.Errorf("log complete: %v; %d more hellos", ok, len(b.Hellos))
	}
}

func TestIdleWorkerExits(t *testing.T) {
	b := startWithLifetime(t, Lifetime{ExitWhenIdle: 50 * time.Millisecond, ForgetOnExit: true})
	b.confirmLeave()
	b.mustStop()
}

func TestIdleTimeStartsAtAdmission(t *testing.T) {
	b := newFixture(t)
	cfg := b.config()
	cfg.ExitWhenIdle = time.Minute
	w, err := Open(cfg, scripted(b.script), hclog.NewNullLogger())
	testenv.Must(t, err)
	defer w.close()
	synctest.Test(t, func(t *testing.T) {
		// Make the channels inside the synctest bubble. Its clock advances only while goroutines
		// wait on its own channels.
		w.shutdown = newShutdown()
		go w.retireWhenIdle(t.Context())
		time.Sleep(time.Hour)
		if w.shutdown.isCaused(byRetirement) {
			t.Fatal("a worker that no leader has admitted counts as idle")
		}
		testenv.Must(t, (host{w}).Welcome(b.Welcome))
		time.Sleep(59 * time.Second)
		if w.shutdown.isCaused(byRetirement) {
			t.Error("the time before its admission counts")
		}
		time.Sleep(5 * time.Second)
		if !w.shutdown.isCaused(byRetirement) {
			t.Error("it is not idle a minute after its admission")
		}
	})
}

func TestHandBack(t *testing.T) {
	for name, c := range map[string]struct {
		attempt uint32
		want    pb.OutcomeKind
		says    string
	}{
		"free":      {verdict.MaxFreeHandBacks, pb.OutcomeKind_OUTCOME_EVICTED, "handed the job back"},
		"too often": {verdict.MaxFreeHandBacks + 1, pb.OutcomeKind_OUTCOME_WORKER_ERROR, "counts as a failure"},
	} {
		t.Run(name, func(t *testing.T) {
			b := startWithLifetime(t, Lifetime{HandBack: true})
			spec, _ := proto.Marshal(&pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"stubborn"}}}})
			b.send(&pb.NodeMessage{Grants: []*pb.Grant{{Lease: 1, Job: 1, Attempt: c.attempt, Pool: "p", Spec: spec}}})
			b.runs(1)
			b.worker.Terminate()
			if o := b.result(1); o.Kind != c.want || !strings.Contains(o.Message, c.says) {
				t.Errorf("outcome %v", o)
			}
			b.ack(1)
			b.mustStop()
			if text, ok := b.logs.CompleteLog(1); !ok || !strings.Contains(text, "hands the job back") {
				t.Errorf("log %q, complete %v", text, ok)
			}
		})
	}
}

// Drain neither hands jobs back nor leaves the cluster, because a package upgrade uses it to
// restart the worker.
func TestDrainNeitherHandsBackNorLeaves(t *testing.T) {
	b := startWithLifetime(t, Lifetime{HandBack: true, ForgetOnExit: true})
	b.grant(1, "wait")
	b.runs(1)
	b.worker.Drain()
	b.draining()
	close(b.script.release)
	if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("outcome %v", o)
	}
	b.ack(1)
	b.mustStop()
	for len(b.Ups) > 0 {
		if m := <-b.Ups; m.Leave {
			t.Error("it asked to leave")
		}
	}
}

func TestPendingCapabilityOutlastsRefusals(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	b := newFixture(t)
	var first atomic.Pointer[time.Time]
	var lateRefusals atomic.Int32 // refusals that come after an ordinary worker would have given up
	b.cluster.Nodes[0].OnSession(func(s sessiontest.Stream) error {
		first.CompareAndSwap(nil, new(time.Now()))
		if time.Since(*first.Load()) > 5*time.Second && lateRefusals.Add(1) > 1 {
			return b.Serve(s)
		}
		return sessiontest.Refuse(codes.Unauthenticated, reason.Unauthenticated, "unknown capability")(s)
	})
	b.start(func(c *Config) { c.capability, _ = c.capability.With(capability.ParamPending, "yes") })
	b.grant(1, "ok")
	b.runs(1)
}
