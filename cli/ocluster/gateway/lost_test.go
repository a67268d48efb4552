package gateway_test

import (
	"context"
	"strings"
	"testing"

	"github.com/weirbuild/weir/cli/ocluster/capnp"
	"github.com/weirbuild/weir/cli/ocluster/gateway"
	"github.com/weirbuild/weir/cli/ocluster/schema"
	"github.com/weirbuild/weir/cli/ocluster/vat"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// oldPool makes the pool "old", and returns the object id for its workers.
func (w *world) oldPool() string {
	w.t.Helper()
	card, err := w.cluster.NewPool("old", &pb.PoolConfig{BackoffMs: 1, LeaseTtlMs: leaseMs}).With(capability.ParamKind, "worker")
	w.must(err)
	card, err = card.With(capability.ParamPool, "old")
	w.must(err)
	return gateway.ObjectID(card)
}

func (w *world) job(id uint64) *pb.Job {
	w.t.Helper()
	j, err := w.cluster.Client(w.cluster.Admin).Jobs().GetJob(w.t.Context(), &pb.GetJobRequest{Id: id})
	w.must(err)
	return j
}

// silentJob is a job that has begun and says nothing. Its channel is closed when its log is asked for.
type silentJob struct {
	hanging
	begun chan struct{}
}

func (j *silentJob) Call(c *vat.Call) vat.Work {
	if c.Method == schema.JobLog {
		close(j.begun)
	}
	return j.hanging.Call(&vat.Call{Method: schema.JobResult})
}

func TestFailLostBuilds(t *testing.T) {
	w := start(t, 1)
	w.failLost = true
	w.restart()
	id, c := w.oldPool(), w.submitter()

	s := c.submit("old", obuilder("with output"))
	o := w.oldWorker(id, "o1")
	o.pop(&hanging{})
	if text, _ := s.log(0); text != "started\n" {
		t.Errorf("log %q", text)
	}
	o.hang()
	if out := s.output(); !strings.Contains(out, "the build on worker o1 was interrupted") {
		t.Errorf("result %q", out)
	}
	if log := s.wholeLog(); log != "started\n" {
		t.Errorf("log %q", log)
	}
	if j := w.job(1); j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED {
		t.Errorf("the cluster goes on with %v", j)
	}

	s = c.submit("old", obuilder("without output"))
	o = w.oldWorker(id, "o2")
	silent := &silentJob{begun: make(chan struct{})}
	o.pop(silent)
	<-silent.begun
	o.hang()
	w.oldWorker(id, "o3").pop(&oldJob{log: "again\n", output: "built"})
	if log, out := s.wholeLog(), s.output(); log != "again\n" || out != "built" {
		t.Errorf("log %q, result %q", log, out)
	}
}

// OCluster's worker counts some jobs as three, and then asks for no more although it has slots.
func TestOldWorkerGetsOnlyTheJobsThatItAsksFor(t *testing.T) {
	w := start(t, 1)
	w.oldSlots = 3
	o, c := w.oldWorker(w.oldPool(), "o1"), w.submitter()
	for _, spec := range []string{"a", "b", "c"} {
		_, err := c.submit("old", obuilder(spec)).ticket.Wait(t.Context())
		w.must(err)
	}
	for taken := range uint64(3) {
		for id := taken + 1; id <= 3; id++ {
			if j := w.job(id); len(j.Attempts) > 0 {
				t.Fatalf("the worker has asked for %d jobs, and has %v", taken, j)
			}
		}
		o.pop(&hanging{})
	}
}

func TestOldWorkerGetsTheOptionsOfADockerfile(t *testing.T) {
	w := start(t, 1)
	o := w.oldWorker(w.oldPool(), "o1")
	w.submitter().submit("old", func(b capnp.Builder) {
		docker := b.Struct(0, 1, 5)
		docker.SetText(0, "FROM x")
		docker.SetTexts(4, []string{"my-arg=1", "WORKERS_TOKEN", "--ulimit stack=1:1", "my-arg=2"})
		docker.SetBit(17, true)
		b.SetText(2, "git@example.org:app.git")
		b.SetTexts(3, []string{strings.Repeat("A1", 20)})
	})
	job := o.pop(&oldJob{})
	docker := job.Pointer(0).Struct()
	if args := strings.Join(docker.Pointer(4).Texts(), "|"); args != "--ulimit stack=1:1|my-arg=2" || !docker.Bit(17) {
		t.Errorf("build arguments %q, BuildKit %v", args, docker.Bit(17))
	}
	if commits := job.Pointer(3).Texts(); commits[0] != strings.Repeat("a1", 20) {
		t.Errorf("commits %q", commits)
	}
}

func TestEqualJobsOfTwoGatewaysAreTwoJobs(t *testing.T) {
	w := start(t, 2)
	first := w.submitter().submit("p", obuilder("wait gate"))
	first.log(0)
	w.instance = "second"
	w.serve(w.listen())
	second := w.submitter().submit("p", obuilder("wait gate"))
	second.log(0)
	w.must(second.ticket.Ref(0).Call(t.Context(), schema.Ticket, schema.TicketCancel, vat.Payload{}, nil))
	if out := second.output(); !strings.Contains(out, "cancelled") {
		t.Errorf("the second: %q", out)
	}
	close(w.gate("gate"))
	if out := first.output(); out != "gate" {
		t.Errorf("the first: %q", out)
	}
}

func TestStoppingGatewayNamesItself(t *testing.T) {
	w := start(t, 1)
	s := w.submitter().submit("p", obuilder("wait gate"))
	s.log(0)
	w.stop()
	<-s.c.conn.Context().Done()
	if why := context.Cause(s.c.conn.Context()).Error(); !strings.Contains(why, "the weir gateway is stopping") {
		t.Errorf("the connection ended with %q", why)
	}
}
