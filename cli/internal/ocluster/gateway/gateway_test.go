//go:build linux

package gateway_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/cli/internal/ocluster/bridge"
	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/gateway"
	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/scheduler/clustertest"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/spool"
)

// fixture is a cluster with a pool p, a worker, and a gateway.
type fixture struct {
	t       *testing.T
	cluster *clustertest.Cluster
	card    capability.Capability // the capability of the client "ci"
	key     identity.Key
	address string
	gateway *gateway.Gateway
	tasks   chan executor.Task // the tasks that the worker has received
	gates   sync.Map           // what the "wait NAME" builds wait on, by name
	state   string             // the gateway's directory for workers
	stop    func()             // ends the gateway

	// These apply to gateways and OCluster workers that start later.
	instance string
	proxy    string
	failLost bool
	oldSlots uint32
}

func startFixture(t *testing.T, slots int) *fixture { return startFixtureWithNodes(t, 1, slots) }

// leaseMs is so long that no lease expires on a busy machine.
const leaseMs = 120_000

func startFixtureWithNodes(t *testing.T, nodes, slots int) *fixture {
	w := &fixture{
		t:        t,
		cluster:  clustertest.Start(t, clustertest.Options{Nodes: nodes}),
		tasks:    make(chan executor.Task, 10_000),
		state:    t.TempDir(),
		oldSlots: 1,
	}
	secret, err := seal.NewKey()
	w.must(err)
	worker := w.cluster.NewPool("p", &pb.PoolConfig{Recipient: secret.Recipient(), BackoffMs: 1, LeaseTtlMs: leaseMs})
	worker, err = worker.WithValues(capability.ParamKey, secret.Reveal())
	w.must(err)
	w.startWorker(worker, slots)
	w.card, err = w.cluster.NewClient("ci").WithValues(capability.ParamSeal, "p:"+secret.ID())
	w.must(err)
	w.card, err = w.card.With(capability.ParamKind, "submit")
	w.must(err)
	w.key, err = identity.Load(filepath.Join(t.TempDir(), "key.pem"))
	w.must(err)
	w.startGateway(w.listen())
	return w
}

// listen opens a new port each time, because another process may have taken the previous port.
func (w *fixture) listen() net.Listener {
	l, err := vat.Listen("127.0.0.1:0")
	w.must(err)
	w.address = l.Addr().String()
	return l
}

func (w *fixture) must(err error) {
	w.t.Helper()
	testenv.Must(w.t, err)
}

// startGateway starts a gateway, which ends with the test.
func (w *fixture) startGateway(l net.Listener) {
	log := hclog.New(&hclog.LoggerOptions{Output: w.t.Output(), Level: hclog.Debug})
	workers := bridge.New(bridge.Config{
		Home: w.cluster.Admin, Key: w.key, HTTPProxy: w.proxy, StateDir: w.state,
		Kinds: []string{"docker", "obuilder", "custom:solve"}, Logger: log.Named("workers"),
	})
	g := gateway.New(gateway.Config{Workers: workers.Serve, Home: w.cluster.Admin, Key: w.key, Advertise: w.address, TimeLimit: time.Hour, Logger: log,
		Instance: w.instance, HTTPProxy: w.proxy, FailLostBuilds: w.failLost,
		Show: func(out io.Writer, v *pb.PoolView) error {
			_, err := fmt.Fprintln(out, "pool", v.Pool.Name)
			return err
		}})
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- g.Run(ctx, l) }()
	w.gateway = g
	w.stop = sync.OnceFunc(func() {
		cancel()
		if err := testenv.Receive(w.t, ended); err != nil {
			w.t.Error(err)
		}
		workers.Wait()
	})
	w.t.Cleanup(w.stop)
}

// restartGateway ends the gateway and starts another one in its place.
func (w *fixture) restartGateway() {
	w.t.Helper()
	w.stop()
	w.startGateway(w.listen())
}

// startWorker starts a worker that does what a job's text says; see runner.Run.
func (w *fixture) startWorker(with capability.Capability, slots int, more ...func(*workerd.Config)) {
	cfg := workerd.Default()
	cfg.Connect, cfg.Name, cfg.Pool, cfg.Slots, cfg.StateDir = with.Reveal(), "w1", "p", slots, filepath.Join(w.t.TempDir(), "w1")
	cfg.JobUser, cfg.MetricsListen = "nobody", ""
	for _, change := range more {
		change(&cfg)
	}
	w.must(cfg.Complete())
	daemon, err := workerd.Open(cfg, func(workerd.Env) (map[string]executor.Executor, error) {
		return map[string]executor.Executor{"docker": runner{w}, "obuilder": runner{w}, "custom:solve": runner{w}}, nil
	}, hclog.NewNullLogger())
	w.must(err)
	ended := make(chan error, 1)
	go func() { ended <- daemon.Run(context.Background()) }()
	w.t.Cleanup(func() { daemon.Stop(); testenv.Receive(w.t, ended) })
}

type runner struct{ w *fixture }

// Run does what the job's text says: ok OUTPUT, fail, noise OUTPUT, quote OUTPUT, lines N, or wait NAME.
// With unprepared NAME or interrupted NAME, the first attempt waits, and then ends before or after its command's start.
func (r runner) Run(ctx context.Context, t executor.Task, out io.Writer) (*pb.Outcome, error) {
	r.w.tasks <- t
	text := t.Spec.GetDocker().GetContents() + t.Spec.GetObuilder().GetSpec() + string(t.Spec.GetCustom().GetKind())
	verb, rest, _ := strings.Cut(text, " ")
	switch verb {
	case "fail":
		return executor.Failed("no such file"), nil
	case "lost":
		if t.Attempt == 1 {
			fmt.Fprintln(out, "first try")
			return nil, errors.New("the disk is broken")
		}
	case "unprepared", "interrupted":
		if t.Attempt > 1 {
			break
		}
		if verb == "unprepared" {
			t.Progress.ReportPreparing()
		}
		select {
		case <-r.w.gate(rest):
		case <-ctx.Done():
		}
		return nil, errors.New("the server is unavailable")
	case "long":
		return executor.Succeeded(strings.Repeat("long ", 100_000), nil), nil
	case "noise":
		if _, err := io.CopyN(out, rand.NewChaCha8([32]byte{}), noiseBytes); err != nil {
			return nil, err
		}
		fmt.Fprintln(out)
	case "quote":
		fmt.Fprint(out, spool.DamageNotice)
	case "lines":
		n, _ := strconv.Atoi(rest)
		for i := range n {
			if _, err := fmt.Fprintf(out, "line %d\n", i); err != nil {
				return nil, err
			}
		}
	case "wait":
		fmt.Fprintln(out, "waiting")
		select {
		case <-r.w.gate(rest):
		case <-ctx.Done():
			return executor.Ended(ctx)
		}
	}
	fmt.Fprintln(out, "done")
	return executor.Succeeded(rest, nil), nil
}

func (w *fixture) gate(name string) chan struct{} {
	g, _ := w.gates.LoadOrStore(name, make(chan struct{}))
	return g.(chan struct{})
}

// oclusterClient behaves like OCluster's client programs.
type oclusterClient struct {
	t      *testing.T
	conn   *vat.Conn
	tcp    net.Conn
	boot   *vat.Question
	hangUp func() // closes the connection
}

func (w *fixture) dialClient(id string) *oclusterClient {
	w.t.Helper()
	socket, err := dialPinned(w.t.Context(), w.address, w.key.Digest())
	w.must(err)
	c := &oclusterClient{t: w.t, conn: vat.New(socket, nil), tcp: socket.(*tls.Conn).NetConn()}
	ctx, cancel := context.WithTimeout(context.Background(), 3*clustertest.Timeout) // so that no call waits for ever
	ended := make(chan struct{})
	go func() { defer close(ended); _ = c.conn.Run(ctx) }()
	c.hangUp = func() { socket.Close(); cancel(); testenv.Receive(w.t, ended) }
	w.t.Cleanup(c.hangUp)
	c.boot = c.conn.Bootstrap(id)
	return c
}

func (w *fixture) dialSubmitter() *oclusterClient { return w.dialClient(gateway.ObjectID(w.card)) }

// jobEncoder fills in a JobDescr.
type jobEncoder func(capnp.Builder)

func obuilderJob(spec string) jobEncoder {
	return func(b capnp.Builder) {
		b.SetUint16(0, schema.ActionObuilder)
		b.Struct(0, 0, 1).SetText(0, spec)
	}
}

// submittedJob is a job with all the calls that a client pipelines after a submit.
type submittedJob struct {
	c                   *oclusterClient
	ticket, job, result *vat.Question
}

func (c *oclusterClient) submit(pool string, d jobEncoder) *submittedJob {
	s := &submittedJob{c: c}
	s.ticket = c.boot.Ref().Ask(schema.Submission, schema.Submit, vat.Payload{Data: 1, Pointers: 2, Fill: func(b capnp.Builder) {
		b.SetText(0, pool)
		d(b.Struct(1, 1, 5))
	}})
	s.job = s.ticket.Ref(0).Ask(schema.Ticket, schema.TicketJob, vat.Payload{})
	s.result = s.job.Ref(0).Ask(schema.Job, schema.JobResult, vat.Payload{})
	return s
}

func (s *submittedJob) log(start int64) (text string, next int64) {
	s.c.t.Helper()
	err := s.job.Ref(0).Call(s.c.t.Context(), schema.Job, schema.JobLog, vat.Payload{Data: 1, Fill: func(b capnp.Builder) { b.SetUint64(0, uint64(start)) }},
		func(r *vat.Results) {
			text, next = string(r.Content.Struct().Pointer(0).Bytes()), int64(r.Content.Struct().Uint64(0))
		})
	if err != nil {
		s.c.t.Fatalf("log from %d: %v", start, err)
	}
	return text, next
}

func (s *submittedJob) wholeLog() string {
	s.c.t.Helper()
	var all bytes.Buffer
	for at := int64(0); ; {
		text, next := s.log(at)
		if text == "" {
			return all.String()
		}
		if next != at+int64(len(text)) {
			s.c.t.Fatalf("after %d bytes from %d comes %d", len(text), at, next)
		}
		all.WriteString(text)
		at = next
	}
}

func (s *submittedJob) output() string {
	r, err := s.result.Wait(s.c.t.Context())
	if err != nil {
		return "error: " + err.Error()
	}
	return r.Content.Struct().Pointer(0).Text()
}

func TestJobs(t *testing.T) {
	w := startFixture(t, 4)
	c := w.dialSubmitter()
	t.Run("a build", func(t *testing.T) {
		s := c.submit("p", obuilderJob("ok result"))
		if log := s.wholeLog(); log != "Building on w1\ndone\nJob succeeded\n" {
			t.Errorf("log %q", log)
		}
		if out := s.output(); out != "result" {
			t.Errorf("result %q", out)
		}
		if text, next := s.log(-4); text != "ded\n" || next != 34 {
			t.Errorf("the end is %q, then %d", text, next)
		}
		if text, _ := s.log(-1000); !strings.HasPrefix(text, "Building") {
			t.Errorf("the whole end is %q", text)
		}
	})
	t.Run("two attempts", func(t *testing.T) {
		s := c.submit("p", obuilderJob("lost x"))
		log := s.wholeLog()
		if !strings.Contains(log, "first try\n") || !strings.Contains(log, "\n[attempt 1 on w1 ended: worker error: ") ||
			!strings.HasSuffix(log, "done\nJob succeeded\n") {
			t.Errorf("log %q", log)
		}
		at := strings.Index(log, "attempt 1")
		if text, _ := s.log(int64(at)); !strings.HasPrefix(log[at:], text) || text == "" {
			t.Errorf("from %d: %q", at, text)
		}
	})
	t.Run("a first read beyond the end", func(t *testing.T) {
		s := c.submit("p", obuilderJob("lost y"))
		if text, _ := s.log(10_000); text != "" {
			t.Errorf("beyond the end is %q", text)
		}
		if text, _ := s.log(-4); text != "ded\n" {
			t.Fatalf("the end is %q", text)
		}
		if log := s.wholeLog(); !strings.Contains(log, "first try\n") || !strings.HasSuffix(log, "done\nJob succeeded\n") {
			t.Errorf("log %q", log)
		}
	})
	t.Run("a long output", func(t *testing.T) {
		if out := c.submit("p", obuilderJob("long")).output(); out != strings.Repeat("long ", 100_000) {
			t.Errorf("%d bytes: %.100q", len(out), out)
		}
	})
	t.Run("failures", func(t *testing.T) {
		if out := c.submit("p", obuilderJob("fail")).output(); out != "error: no such file" {
			t.Error(out)
		}
		if out := c.submit("nowhere", obuilderJob("ok")).output(); !strings.Contains(out, `"nowhere"`) {
			t.Error(out)
		}
	})
}

// waitForJob waits until one of the client's jobs satisfies wanted.
func (w *fixture) waitForJob(what string, wanted func(*pb.Job) bool) (found *pb.Job) {
	w.t.Helper()
	cl := w.cluster.Client(w.cluster.Admin)
	w.cluster.Wait(what, func() bool {
		list, err := cl.Jobs().ListJobs(w.cluster.Context(), &pb.ListJobsRequest{Pool: "p"})
		w.must(err)
		for _, j := range list.Jobs {
			if wanted(j) {
				found = j
				return true
			}
		}
		return false
	})
	return found
}

func TestJobCancellationAndResume(t *testing.T) {
	w := startFixture(t, 1)
	c := w.dialSubmitter()
	runs := c.submit("p", obuilderJob("wait 1"))
	if text, _ := runs.log(15); text != "waiting\n" {
		t.Fatalf("log %q", text)
	}
	cancelled := func(id uint64) func(*pb.Job) bool {
		return func(j *pb.Job) bool { return j.Id == id && j.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_CANCELLED }
	}
	// A queued job's ticket is cancelled.
	waits := c.submit("p", obuilderJob("ok 2"))
	if _, err := waits.ticket.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.must(waits.ticket.Ref(0).Call(t.Context(), schema.Ticket, schema.TicketCancel, vat.Payload{}, nil))
	if out := waits.output(); out != "error: cancelled by the client" && !strings.HasPrefix(out, "error: cancelled") {
		t.Error(out)
	}
	// A queued job is released by its client.
	waits = c.submit("p", obuilderJob("ok 3"))
	if _, err := waits.ticket.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, q := range []*vat.Question{waits.result, waits.job, waits.ticket} {
		q.Close()
	}
	w.waitForJob("the unwanted job's end", cancelled(3))
	// A running job's client dies.
	c.hangUp()
	w.waitForJob("the end of the dead client's job", cancelled(1))

	// The gateway restarts during a job: the client resubmits it and gets the same job.
	c = w.dialSubmitter()
	if text, _ := c.submit("p", obuilderJob("wait 4")).log(15); text != "waiting\n" {
		t.Fatalf("log %q", text)
	}
	w.restartGateway()
	again := w.dialSubmitter().submit("p", obuilderJob("wait 4"))
	if text, _ := again.log(15); text != "waiting\n" {
		t.Fatalf("log %q", text)
	}
	close(w.gate("4"))
	if out := again.output(); out != "4" {
		t.Error(out)
	}
	if j := w.waitForJob("jobs", func(*pb.Job) bool { return true }); j.Id != 4 {
		t.Errorf("the gateway's restart made job %d", j.Id)
	}
	// Now that the job has finished, the same spec starts a new build.
	if out := w.dialSubmitter().submit("p", obuilderJob("wait 4")).output(); out != "4" {
		t.Error(out)
	}
	w.waitForJob("a new job", func(j *pb.Job) bool { return j.Id == 5 })
}

// The leader dies in the middle of a build: its client notices nothing.
func TestBuildSurvivesLeaderDeath(t *testing.T) {
	w := startFixtureWithNodes(t, 3, 1)
	c := w.dialSubmitter()
	runs := c.submit("p", obuilderJob("wait 1"))
	if text, _ := runs.log(15); text != "waiting\n" {
		t.Fatalf("log %q", text)
	}
	waits := c.submit("p", obuilderJob("ok 2"))
	if _, err := waits.ticket.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.cluster.Leader().Crash()
	close(w.gate("1"))
	if log := runs.wholeLog(); log != "Building on w1\nwaiting\ndone\nJob succeeded\n" {
		t.Errorf("log %q", log)
	}
	if a, b := runs.output(), waits.output(); a != "1" || b != "2" {
		t.Errorf("%q, %q", a, b)
	}
}

func TestJobSpecDecoding(t *testing.T) {
	w := startFixture(t, 4)
	c := w.dialSubmitter()
	commit := strings.Repeat("a1", 20)
	s := c.submit("p", func(b capnp.Builder) {
		docker := b.Struct(0, 1, 5)
		docker.SetText(0, "ok built")
		docker.SetText(1, "registry.example.org/team/app:1")
		docker.SetText(2, "ann")
		docker.SetText(3, "pass")
		docker.SetTexts(4, []string{"A=1", "B=x=y"})
		docker.SetBit(18, true)
		b.SetText(1, "hint\nof two lines")
		b.SetText(2, "https://example.org/app.git")
		b.SetTexts(3, []string{commit, commit})
		secret := b.Structs(4, 1, 0, 2)[0]
		secret.SetText(0, "token")
		secret.SetText(1, "value")
	})
	if out := s.output(); out != "built" {
		t.Fatal(out)
	}
	task := testenv.Receive(t, w.tasks)
	d := task.Spec.GetDocker()
	if d.Push != "registry.example.org/team/app:1" || len(d.BuildArgs) != 2 || d.BuildArgs[1].Value != "x=y" || !d.IncludeGit || d.Squash || !task.Spec.Pull {
		t.Errorf("%v", d)
	}
	if len(task.Spec.Git.Commits) != 2 || !strings.HasPrefix(task.Spec.CacheHint, "sha256:") || task.TimeLimit != time.Hour {
		t.Errorf("%v, %v", task.Spec, task.TimeLimit)
	}
	if login := string(task.Secrets["docker-config"]); string(task.Secrets["token"]) != "value" ||
		!strings.Contains(login, `"registry.example.org":{"auth":"YW5uOnBhc3M="}`) {
		t.Errorf("%q", task.Secrets)
	}
	// A custom payload arrives as a message of its own.
	custom := func(b capnp.Builder) {
		b.SetUint16(0, schema.ActionCustom)
		a := b.Struct(0, 0, 2)
		a.SetText(0, "solve")
		a.Struct(1, 1, 1).SetText(0, "what to solve")
	}
	if out := c.submit("p", custom).output(); out != "" {
		t.Error(out)
	}
	m, err := capnp.Read(bytes.NewReader(testenv.Receive(t, w.tasks).Spec.GetCustom().Payload))
	if err != nil || m.Root().Struct().Pointer(0).Text() != "what to solve" {
		t.Errorf("payload: %v", err)
	}
	for text, d := range map[string]jobEncoder{
		"at most 262144 are allowed": obuilderJob(strings.Repeat("x", 300_000)),
		"action 9":                   func(b capnp.Builder) { b.SetUint16(0, 9) },
		"invalid UTF-8":              obuilderJob("\xff"),
	} {
		if out := c.submit("p", d).output(); !strings.Contains(out, text) {
			t.Errorf("%q, want %q", out, text)
		}
	}
	if out := w.dialClient("wt1_stranger").submit("p", obuilderJob("ok")).output(); !strings.Contains(out, "not known here") {
		t.Error(out)
	}
	stranger, err := capability.New(capability.NewToken(), w.card.Addrs(), w.card.Pins())
	w.must(err)
	stranger, err = stranger.With(capability.ParamKind, "submit")
	w.must(err)
	if out := w.dialClient(gateway.ObjectID(stranger)).submit("p", obuilderJob("ok")).output(); !strings.HasPrefix(out, "error: ") {
		t.Error(out)
	}
}
