//go:build linux

package gateway_test

import (
	"context"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/internal/ocluster/capnp"
	"github.com/weirbuild/weir/cli/internal/ocluster/gateway"
	"github.com/weirbuild/weir/cli/internal/ocluster/schema"
	"github.com/weirbuild/weir/cli/internal/ocluster/vat"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// oclusterWorker imitates OCluster's worker program. It restarts when it is told to update itself.
type oclusterWorker struct {
	*oclusterClient
	queue   *vat.Ref
	updated chan struct{}
}

func (o *oclusterWorker) Released() {}

func (o *oclusterWorker) Call(c *vat.Call) vat.Work {
	if c.Interface == schema.Worker && c.Method == schema.WorkerSelfUpdate {
		close(o.updated)
		return vat.Done(vat.Payload{}, &vat.Exception{Kind: vat.Disconnected, Reason: "restarting"})
	}
	switch page := "agent "; {
	case c.Interface != schema.Worker:
	case c.Method == schema.WorkerMetrics:
		if c.Params.Uint16(0) == 1 {
			page = "host "
		}
		return vat.Done(vat.Payload{Pointers: 2, Fill: func(b capnp.Builder) { b.SetText(1, page+"1\n") }}, nil)
	case c.Method == schema.WorkerAdditionalMetric && c.Params.Pointer(0).Text() == "room":
		return vat.Done(vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) { b.Struct(0, 1, 1).Struct(0, 0, 2).SetText(1, "room 21.5\n") }}, nil)
	case c.Method == schema.WorkerAdditionalMetric:
		return vat.Done(vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) { b.Struct(0, 1, 1).SetUint16(0, 1) }}, nil)
	}
	return vat.NoMethod(c)
}

// getPage returns the page that a node serves at a path.
func (w *fixture) getPage(path string) string {
	w.t.Helper()
	address := w.cluster.Leader().Server.HTTPAddress()
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: mtls.PinnedConfig(w.cluster.Admin.Pins(), address, "http/1.1")}}
	defer web.CloseIdleConnections()
	r, err := web.Get("https://" + address + path)
	w.must(err)
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	w.must(err)
	return string(body)
}

func (w *fixture) startOClusterWorker(id, name string) *oclusterWorker {
	w.t.Helper()
	o, err := w.register(id, name)
	w.must(err)
	return o
}

func (w *fixture) register(id, name string) (*oclusterWorker, error) {
	w.t.Helper()
	o := &oclusterWorker{oclusterClient: w.dialClient(id), updated: make(chan struct{})}
	registered := o.boot.Ref().Ask(schema.Registration, schema.Register, vat.Payload{
		Data:     1,
		Pointers: 2,
		Objects:  []vat.Object{o},
		Fill: func(b capnp.Builder) {
			b.SetText(0, name)
			b.SetCapability(1, 0)
			b.SetUint32(0, w.oldSlots)
		},
	})
	_, err := registered.Wait(w.t.Context())
	o.queue = registered.Ref(0)
	return o, err
}

// oclusterJob is a job as its worker serves it.
type oclusterJob struct{ log, output string }

func (j *oclusterJob) Released() {}

func (j *oclusterJob) Call(c *vat.Call) vat.Work {
	switch c.Method {
	case schema.JobLog:
		at := c.Params.Uint64(0)
		data := j.log[at:min(len(j.log), int(at)+10)]
		return vat.Done(vat.Payload{Data: 1, Pointers: 1, Fill: func(b capnp.Builder) {
			b.SetUint64(0, at+uint64(len(data)))
			b.SetBytes(0, []byte(data))
		}}, nil)
	case schema.JobResult:
		return vat.Done(vat.Payload{Pointers: 1, Fill: func(b capnp.Builder) { b.SetText(0, j.output) }}, nil)
	}
	return vat.NoMethod(c)
}

// pop waits for a job, serves it with j, and returns its JobDescr.
func (o *oclusterWorker) pop(j vat.Object) capnp.Struct {
	o.t.Helper()
	r, err := o.queue.Ask(schema.Queue, schema.QueuePop, vat.Payload{
		Pointers: 1,
		Objects:  []vat.Object{j},
		Fill:     func(b capnp.Builder) { b.SetCapability(0, 0) },
	}).Wait(o.t.Context())
	testenv.Must(o.t, err)
	return r.Content.Struct().Pointer(0).Struct()
}

func TestOClusterWorkers(t *testing.T) {
	w := startFixture(t, 1)
	id := w.createOClusterPool()
	o1 := w.startOClusterWorker(id, "o1")

	c := w.dialSubmitter()
	s := c.submit("old", func(b capnp.Builder) {
		b.SetUint16(0, schema.ActionCustom)
		a := b.Struct(0, 0, 2)
		a.SetText(0, "solve")
		a.Struct(1, 0, 1).SetText(0, "what to solve")
		b.SetText(1, "hint")
	})
	d := o1.pop(&oclusterJob{log: "Building on o1\nsolved\nJob succeeded\n", output: "an answer"})
	if a := d.Pointer(0).Struct(); d.Uint16(0) != schema.ActionCustom || a.Pointer(0).Text() != "solve" ||
		a.Pointer(1).Struct().Pointer(0).Text() != "what to solve" || d.Pointer(1).Text() != "hint" {
		t.Errorf("the worker was given %v", d)
	}
	if log := s.wholeLog(); log != "Building on o1\nsolved\nJob succeeded\n" {
		t.Errorf("log %q", log)
	}
	if out := s.output(); out != "an answer" {
		t.Error(out)
	}

	for name, want := range map[string]string{
		"metrics":      "agent 1\n",
		"host-metrics": "host 1\n",
		"room":         "room 21.5\n",
		"cellar":       `the OCluster worker has no page "cellar"`,
	} {
		if page := w.getPage("/pool/old/worker/o1/" + name); !strings.Contains(page, want) {
			t.Errorf("page %s: %q", name, page)
		}
	}

	// If a worker is lost in the middle of a job, another worker runs the job.
	s = c.submit("old", func(b capnp.Builder) { b.Struct(0, 1, 5).SetText(0, "FROM x") })
	d = o1.pop(&hangingJob{})
	if d.Uint16(0) != schema.ActionDocker || d.Pointer(0).Struct().Pointer(0).Text() != "FROM x" {
		t.Errorf("the worker was given %v", d)
	}
	if text, _ := s.log(0); text != "started\n" {
		t.Errorf("log %q", text)
	}
	o1.hangUp()
	o2 := w.startOClusterWorker(id, "o2")
	o2.pop(&oclusterJob{log: "again\n"})
	if log := s.wholeLog(); !strings.Contains(log, "attempt 1 on o1 ended") || !strings.HasSuffix(log, "again\n") {
		t.Errorf("log %q", log)
	}

	// A worker that pauses itself is not ready. A worker that is updated reconnects.
	w.must(o2.queue.Call(t.Context(), schema.Queue, schema.QueueSetActive, vat.Payload{Data: 1}, nil))
	cl := w.cluster.Client(w.cluster.Admin)
	now := func(name string) *pb.Worker {
		list, err := cl.Admin().ListWorkers(w.cluster.Context(), &pb.ListWorkersRequest{Pool: "old"})
		w.must(err)
		for _, one := range list.Workers {
			if one.Name == name {
				return one
			}
		}
		return nil
	}
	for name, value := range map[string]string{"obuilder": "yes", "os": "unknown", "arch": "unknown"} {
		if labels := now("o2").Labels; !slices.ContainsFunc(labels, func(l *pb.Label) bool { return l.Name == name && l.Value == value }) {
			t.Errorf("labels %v, want %s=%s", labels, name, value)
		}
	}
	w.cluster.Wait("the worker's pause", func() bool { return strings.Contains(now("o2").Why, "paused itself") })
	w.must(o2.queue.Call(t.Context(), schema.Queue, schema.QueueSetActive, vat.Payload{Data: 1, Fill: func(b capnp.Builder) { b.SetBit(0, true) }}, nil))
	admin, err := w.cluster.Admin.With(capability.ParamKind, "admin")
	w.must(err)
	pool := w.dialClient(gateway.ObjectID(admin)).boot.Ref().Ask(schema.Admin, schema.AdminPool, nameParams("old", 0, nil)).Ref(0)
	update := pool.Ask(schema.PoolAdmin, schema.PoolUpdate, nameParams("o2", 0, nil))
	testenv.Receive(t, o2.updated)
	o2.hangUp()
	w.startOClusterWorker(id, "o2")
	if _, err := update.Wait(t.Context()); err != nil {
		t.Error(err)
	}
}

// If the gateway restarts in the middle of a job, the worker and the client reconnect and the job
// runs again.
func TestOClusterWorkersSurviveGatewayRestart(t *testing.T) {
	w := startFixture(t, 1)
	id := w.createOClusterPool()
	s := w.dialSubmitter().submit("old", obuilderJob("x"))
	w.startOClusterWorker(id, "o1").pop(&hangingJob{})
	if text, _ := s.log(0); text != "started\n" {
		t.Errorf("log %q", text)
	}
	w.restartGateway()
	s = w.dialSubmitter().submit("old", obuilderJob("x"))
	_, err := s.ticket.Wait(t.Context()) // wait for the submit: it finds the old job only while that job is unfinished
	w.must(err)
	w.startOClusterWorker(id, "o1").pop(&oclusterJob{log: "again\n", output: "built"})
	if log := s.wholeLog(); !strings.HasPrefix(log, "started\n") || !strings.Contains(log, "attempt 1 on o1 ended") || !strings.HasSuffix(log, "again\n") {
		t.Errorf("log %q", log)
	}
	if out := s.output(); out != "built" {
		t.Error(out)
	}
}

// hangingJob is a job that has begun and does not end.
type hangingJob struct{ oclusterJob }

func (j *hangingJob) Call(c *vat.Call) vat.Work {
	if c.Method == schema.JobLog && c.Params.Uint64(0) == 0 {
		return (&oclusterJob{log: "started\n"}).Call(c)
	}
	return func(ctx context.Context) (vat.Payload, error) {
		<-ctx.Done()
		return vat.Payload{}, ctx.Err()
	}
}

func TestRefusedWorkersLeaveNothingOnDisk(t *testing.T) {
	w := startFixture(t, 1)
	for want, id := range map[string]string{
		"capability": capability.NewToken().Reveal() + "?kind=worker&pool=p",
		"pool name":  w.card.Token().Reveal() + "?kind=worker&pool=a/b",
	} {
		if _, err := w.register(id, "o1"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want one about the %s", err, want)
		}
	}
	if left, err := os.ReadDir(w.state); err != nil || len(left) > 0 {
		t.Errorf("the state directory has %v, %v", left, err)
	}
}

func TestJobsThatOClusterWorkersCannotBuildSayWhyTheyWait(t *testing.T) {
	w := startFixture(t, 1)
	o := w.startOClusterWorker(w.createOClusterPool(), "o1")
	o.queue.Ask(schema.Queue, schema.QueuePop, vat.Payload{
		Pointers: 1,
		Objects:  []vat.Object{&oclusterJob{}},
		Fill:     func(b capnp.Builder) { b.SetCapability(0, 0) },
	})
	cl := w.cluster.Client(w.card)
	for want, spec := range map[string]*pb.JobSpec{
		"add custom:day10 to the gateway's --worker-kinds": {Kind: &pb.JobSpec_Custom{Custom: &pb.CustomJob{Kind: "day10"}}},
		"supports --pull: they are OCluster's":             {Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: "((from x))"}}, Pull: true},
	} {
		reply, err := cl.Submit(w.cluster.Context(), &pb.SubmitRequest{Pool: "old", Spec: spec})
		w.must(err)
		w.cluster.Wait("a reason with "+want, func() bool {
			why, err := cl.Jobs().Explain(w.cluster.Context(), &pb.ExplainRequest{Id: reply.Job})
			return err == nil && strings.Contains(why.String(), want)
		})
	}
}
