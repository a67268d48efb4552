//go:build linux

package workerd

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/daemon/statedir"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

const deadline = time.Minute

// fixture is a cluster of one node and a worker that may be started again.
type fixture struct {
	*sessiontest.Leader
	t       *testing.T
	cluster *sessiontest.Cluster
	logs    *sessiontest.Logs
	dir     string
	script  *script
	build   Build // nil: use the script executor

	ownLog lockedText
	worker *Worker
	ended  chan struct{}
	err    error
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	c := sessiontest.Start(t, 1)
	b := &fixture{t: t, cluster: c, Leader: sessiontest.NewLeader(c.Addresses()...), logs: new(sessiontest.Logs), dir: t.TempDir(), script: newScript()}
	c.Nodes[0].OnSession(b.Serve)
	c.Nodes[0].OnShipLogs(b.logs.Serve)
	return b
}

func (b *fixture) config() Config {
	b.t.Helper()
	cfg := Default()
	cfg.Connect, cfg.StateDir = b.cluster.Save(b.t, b.dir), filepath.Join(b.dir, "state")
	cfg.Name, cfg.Pool, cfg.Slots, cfg.JobUser = "w", "p", 2, "nobody"
	cfg.DrainWait, cfg.MetricsListen = time.Second, ""
	testenv.Must(b.t, cfg.Complete())
	return cfg
}

// start runs a worker and waits for its hello.
func (b *fixture) start(change ...func(*Config)) *pb.WorkerHello {
	b.t.Helper()
	cfg := b.config()
	for _, f := range change {
		f(&cfg)
	}
	build := b.build
	if build == nil {
		build = scripted(b.script)
	}
	w, err := Open(cfg, build, hclog.New(&hclog.LoggerOptions{Level: hclog.Debug, Output: io.MultiWriter(testWriter{b.t}, &b.ownLog)}))
	testenv.Must(b.t, err)
	b.worker, b.ended = w, make(chan struct{})
	ctx, cancel := context.WithCancel(b.t.Context())
	go func() {
		defer close(b.ended)
		b.err = w.Run(ctx)
	}()
	b.t.Cleanup(func() {
		cancel()
		b.cluster.Nodes[0].Kill()
		testenv.Receive(b.t, b.ended)
	})
	return b.hello()
}

func (b *fixture) hello() *pb.WorkerHello {
	b.t.Helper()
	select {
	case h := <-b.Hellos:
		return h
	case <-time.After(deadline):
		b.t.Fatal("no hello")
		return nil
	}
}

func (b *fixture) grant(lease uint64, what string) {
	b.t.Helper()
	b.grantSpec(lease, &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{what}}}})
}

func (b *fixture) grantSpec(lease uint64, spec *pb.JobSpec) {
	b.t.Helper()
	bytes, err := proto.Marshal(spec)
	testenv.Must(b.t, err)
	b.send(&pb.NodeMessage{Grants: []*pb.Grant{{Lease: lease, Job: 100 + lease, Attempt: 1, Pool: "p", Spec: bytes}}})
}

func (b *fixture) stop(lease uint64, why pb.StopReason) {
	b.t.Helper()
	b.send(&pb.NodeMessage{Stops: []*pb.Stop{{Lease: lease, Reason: why}}})
}

// heard waits until the worker has processed all messages that were sent to it.
func (b *fixture) heard() {
	b.t.Helper()
	b.send(&pb.NodeMessage{Probe: &pb.Probe{Nonce: 1}})
	for m := range b.Ups {
		if m.ProbeReply != nil {
			return
		}
	}
}

func (b *fixture) ack(lease uint64) {
	b.t.Helper()
	b.send(&pb.NodeMessage{FinishAcks: []*pb.FinishAck{{Lease: lease, Recorded: true}}})
}

func (b *fixture) send(m *pb.NodeMessage) {
	b.t.Helper()
	testenv.Must(b.t, b.Send(m))
}

// runs waits until the job of a lease has begun.
func (b *fixture) runs(lease uint64) {
	b.t.Helper()
	select {
	case got := <-b.script.started:
		if got != lease {
			b.t.Fatalf("lease %d was started, want %d", got, lease)
		}
	case <-time.After(deadline):
		b.t.Fatalf("lease %d was not started", lease)
	}
}

// result waits for the report of a lease and fails on that of another.
func (b *fixture) result(lease uint64) *pb.Outcome {
	b.t.Helper()
	over := time.After(deadline)
	for {
		select {
		case m := <-b.Ups:
			if len(m.Finished) == 0 {
				continue
			}
			f := m.Finished[0]
			if f.Lease != lease {
				b.t.Fatalf("result of lease %d, want one of %d: %v", f.Lease, lease, f.Outcome)
			}
			return f.Outcome
		case <-over:
			b.t.Fatalf("no result of lease %d", lease)
		}
	}
}

func (b *fixture) sealed(lease uint64) (text string) {
	b.t.Helper()
	b.until("a sealed log", func() (ok bool) {
		text, ok = b.logs.CompleteLog(lease)
		return ok
	})
	return text
}

func (b *fixture) until(what string, ok func() bool) {
	b.t.Helper()
	testenv.WaitUntil(b.t, what, ok)
}

// stopped waits for the end of the worker and returns the error of Run.
func (b *fixture) stopped() error {
	b.t.Helper()
	select {
	case <-b.ended:
		return b.err
	case <-time.After(deadline):
		b.t.Fatal("the worker goes on")
		return nil
	}
}

// lockedText is what a worker has logged.
type lockedText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (b *fixture) hasLogged(message string) bool {
	b.ownLog.mu.Lock()
	defer b.ownLog.mu.Unlock()
	return strings.Contains(b.ownLog.text.String(), message)
}

type testWriter struct{ t *testing.T }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Logf("%s", p[:len(p)-1])
	return len(p), nil
}

func TestJobFromGrantToAcknowledgement(t *testing.T) {
	b := newFixture(t)
	if h := b.start(); !slices.Equal(h.Kinds, []string{"command"}) {
		t.Errorf("the worker says that it takes jobs of the kinds %q", h.Kinds)
	}
	b.grant(1, "ok")
	if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("outcome %v", o)
	}
	if text := b.sealed(1); text != "Building on w\noutput of 101\nJob succeeded\n" {
		t.Errorf("log %q", text)
	}
	b.ack(1)
	b.until("an empty worker", func() bool {
		logs, _, _ := b.worker.spool.Usage()
		return logs == 0 && b.worker.journal.Waiting() == 0
	})
}

func TestHowJobsEnd(t *testing.T) {
	b := newFixture(t)
	b.start()
	for i, c := range []struct {
		what, message, log string
		kind               pb.OutcomeKind
	}{
		{"fail", "exit code 7 ...", "Job failed", pb.OutcomeKind_OUTCOME_FAILED},
		{"break", "clone repository: no route to host", "Job stopped by its worker", pb.OutcomeKind_OUTCOME_WORKER_ERROR},
		{"panic", "executor panicked: a bug ...", "", pb.OutcomeKind_OUTCOME_WORKER_ERROR},
	} {
		lease := uint64(i + 1)
		b.grant(lease, c.what)
		b.runs(lease)
		if o := b.result(lease); o.Kind != c.kind || o.Message != c.message {
			t.Errorf("%s: outcome %v", c.what, o)
		}
		if text := b.sealed(lease); !strings.Contains(text, c.log) {
			t.Errorf("%s: log %q", c.what, text)
		}
		b.ack(lease)
	}
}

func TestUnrunnableJobIsRefusedAndItsLogSaysWhy(t *testing.T) {
	b := newFixture(t)
	b.start()
	b.grantSpec(1, &pb.JobSpec{})
	if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_WORKER_ERROR || !strings.Contains(o.Message, "does not run jobs of kind unknown") {
		t.Errorf("outcome %v", o)
	}
	if text := b.sealed(1); !strings.Contains(text, "does not run jobs of kind unknown") {
		t.Errorf("log %q", text)
	}
	b.grant(2, "wait")
	b.grant(3, "wait")
	b.runsBoth(2, 3)
	b.grant(4, "ok")
	if o := b.result(4); o.Kind != pb.OutcomeKind_OUTCOME_WORKER_ERROR || !strings.Contains(o.Message, "no free slot") {
		t.Errorf("outcome %v", o)
	}
	later := &pb.CommandJob{Argv: []string{"ok"}}
	later.ProtoReflect().SetUnknown([]byte{0x78, 1}) // an unknown field 15, as from a later release
	b.grantSpec(5, &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: later}})
	if o := b.result(5); o.Kind != pb.OutcomeKind_OUTCOME_WORKER_ERROR || !strings.Contains(o.Message, "field 15 of CommandJob") {
		t.Errorf("outcome %v", o)
	}
}

func (b *fixture) runsBoth(x, y uint64) {
	b.t.Helper()
	got := []uint64{testenv.Receive(b.t, b.script.started), testenv.Receive(b.t, b.script.started)}
	slices.Sort(got)
	if !slices.Equal(got, []uint64{x, y}) {
		b.t.Fatalf("started %v", got)
	}
}

func TestLeaseIsNeverStartedTwice(t *testing.T) {
	b := newFixture(t)
	b.start()
	b.grant(1, "wait")
	b.runs(1)
	b.grant(1, "wait") // repeated while the job runs
	b.heard()
	close(b.script.release)
	b.result(1)
	b.grant(1, "wait") // repeated while the result is unacknowledged
	if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("repeated result %v", o)
	}
	b.ack(1)
	b.until("the acknowledgement", func() bool { return b.worker.journal.Waiting() == 0 })
	b.grant(1, "wait") // repeated after the acknowledgement
	if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_WORKER_RESTARTED {
		t.Errorf("answer to a lease that is over: %v", o)
	}
	b.worker.Stop()
	testenv.Must(t, b.stopped())
	b.start()
	b.grant(1, "wait") // repeated after a restart
	if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_WORKER_RESTARTED {
		t.Errorf("answer after a restart: %v", o)
	}
	b.grant(2, "ok")
	b.runs(2)
}

func TestCancelledJobEndsPolitely(t *testing.T) {
	b := newFixture(t)
	b.start()
	b.grant(1, "wait")
	b.runs(1)
	b.stop(1, pb.StopReason_STOP_CANCELLED)
	if o := b.result(1); o.Kind != pb.OutcomeKind_OUTCOME_CANCELLED {
		t.Errorf("outcome %v", o)
	}
	if text := b.sealed(1); !strings.HasSuffix(text, "Job cancelled\n") {
		t.Errorf("log %q", text)
	}
}

func TestFencedJobDiesAndReportsNothing(t *testing.T) {
	b := newFixture(t)
	b.start()
	b.grant(1, "stubborn")
	b.runs(1)
	b.stop(1, pb.StopReason_STOP_CANCELLED) // the job ignores this
	b.stop(1, pb.StopReason_STOP_FENCED)    // this ends the job's grace period
	b.until("its end", func() bool { n, _ := b.worker.table.currentLoad(); return n == 0 })
	b.grant(2, "ok")
	b.runs(2)
	b.result(2) // fails if a result of lease 1 arrives instead
	if n := b.worker.journal.Waiting(); n != 1 {
		t.Errorf("%d results wait, want that of lease 2", n)
	}
}

// The cluster gives the slots of a fenced job to other jobs at once, but the fenced job's processes
// take a moment to end. The next job waits for that, and can be stopped meanwhile.
func TestNextJobWaitsForTheEndOfAFencedOne(t *testing.T) {
	b := newFixture(t)
	b.start() // two slots
	b.grant(1, "slow to die")
	b.runs(1)
	b.grant(2, "slow to die")
	b.runs(2)
	b.stop(1, pb.StopReason_STOP_FENCED)
	b.stop(2, pb.StopReason_STOP_FENCED)
	b.grant(3, "ok")
	b.grant(4, "wait")
	b.grant(5, "ok") // more than fits
	if o := b.result(5); o.Kind != pb.OutcomeKind_OUTCOME_WORKER_ERROR || !strings.Contains(o.Message, "no free slot") {
		t.Errorf("outcome %v", o)
	}
	b.stop(4, pb.StopReason_STOP_CANCELLED)
	b.runs(4) // the executor still runs, since it decides the outcome of a stopped job
	if o := b.result(4); o.Kind != pb.OutcomeKind_OUTCOME_CANCELLED {
		t.Errorf("outcome %v", o)
	}
	if n, _ := b.worker.table.currentLoad(); n != 3 {
		t.Errorf("%d attempts are there, want the fenced ones and the one that waits", n)
	}
	close(b.script.release)
	b.runs(3)
	if o := b.result(3); o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		t.Errorf("outcome %v", o)
	}
}

func TestSecondWorkerOnTheSameStateIsRefused(t *testing.T) {
	b := newFixture(t)
	b.start()
	_, err := Open(b.config(), scripted(b.script), hclog.NewNullLogger())
	if err == nil || !strings.Contains(err.Error(), "another worker (pid") {
		t.Errorf("second worker: %v", err)
	}
}

func TestIdentityOutlivesARestart(t *testing.T) {
	b := newFixture(t)
	first := b.start()
	b.until("the cluster's addresses", func() bool {
		_, err := os.Stat(filepath.Join(b.dir, "state", statedir.ClusterFile))
		return err == nil
	})
	b.worker.Stop()
	testenv.Must(t, b.stopped())
	second := b.start()
	if len(first.InstanceKey) != statedir.KeySize || string(first.InstanceKey) != string(second.InstanceKey) {
		t.Error("another instance key")
	}
	if first.BootId == second.BootId {
		t.Error("the same boot id")
	}
	for _, name := range []string{statedir.KeyFile, statedir.ClusterFile, "journal"} {
		info, err := os.Stat(filepath.Join(b.dir, "state", name))
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: mode %v, %v", name, info.Mode(), err)
		}
	}
	if got := b.worker.state.Cluster; got.ID != "c1" || !slices.Equal(got.Addresses, b.cluster.Addresses()) {
		t.Errorf("stored cluster %+v", got)
	}
}
